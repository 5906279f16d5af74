package rows

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The small rows beside a body that record the state of a task which is no longer fresh.

// Lease is a row of the space leases. It repeats what the owner needs in order to end the lease, so that completing,
// failing or expiring a task never reads the body.
type Lease struct {
	Attempt int32 // of this lease, from 1 on
	Size    int32 // of the body, in bytes
	// Deadline is on the partition's own clock, in nanoseconds; see TimeNote.
	Deadline int64
	// Duration is the length of the lease in nanoseconds. An extension that names no duration repeats it.
	Duration int64
	// StartedAt is when the lease was granted, on the same clock as Deadline.
	StartedAt int64
	// ReadyAt is when the task became ready, in unix nanoseconds. A released task returns to this place in the order.
	ReadyAt int64
	// Nonce distinguishes this lease from all others of the partition. It is part of the worker's lease token.
	Nonce       uint64
	ID          routing.TaskID
	AddedAt     int64 // unix nanoseconds
	Loc         Location
	Heartbeat   int32  // every how many seconds the worker has promised to extend the lease, or 0
	Identity    string // of the worker
	LastError   string // of the previous attempt, for a release to restore
	Policy      AttemptPolicy
	Constraints *Constraints

	Extensions Extensions
}

// TimesOutAt returns when the attempt reaches its timeout, on the same clock as Deadline, or Never. Deadline does not heed
// that, so that it still tells when the lease was last extended.
func (l *Lease) TimesOutAt() int64 {
	if timeout := l.Extensions.Options().Timeout; timeout > 0 && l.Begun() {
		return l.StartedAt + timeout
	}
	return Never
}

// AttemptPolicy is the part of a task's body that decides what happens after a failed attempt.
type AttemptPolicy struct {
	MaxAttempts int32        // 0: the queue's
	Retry       *RetryPolicy // nil: the queue's
}

// Append appends the stored form of p.
func (p *AttemptPolicy) Append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(p.MaxAttempts))
	// Most tasks have no retry policy of their own, and pay one byte for that.
	if p.Retry == nil {
		return append(b, 0)
	}
	b = append(b, 1)
	b = binary.AppendUvarint(b, uint64(p.Retry.Initial))
	b = binary.AppendUvarint(b, uint64(p.Retry.Max))
	// The high bits of a float are rarely zero, so a varint would only be longer.
	b = binary.BigEndian.AppendUint64(b, math.Float64bits(p.Retry.Multiplier))
	return binary.BigEndian.AppendUint64(b, math.Float64bits(p.Retry.Jitter))
}

func (p *AttemptPolicy) read(r *Reader) {
	p.MaxAttempts = int32(r.uvarint())
	if r.Byte() == 0 {
		return
	}
	p.Retry = &RetryPolicy{Initial: time.Duration(r.uvarint()), Max: time.Duration(r.uvarint())}
	p.Retry.Multiplier = math.Float64frombits(r.U64())
	p.Retry.Jitter = math.Float64frombits(r.U64())
}

// Append appends the stored form of l.
func (l *Lease) Append(b []byte) []byte {
	if b = l.appendVersion(b); l.Constraints != nil {
		b = l.Constraints.Append(b)
	}
	b = append(b, l.Loc.byte())
	b = binary.AppendUvarint(b, l.Loc.Pass)
	b = binary.AppendUvarint(b, uint64(l.Size))
	b = append(b, l.ID[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(l.AddedAt))
	b = binary.BigEndian.AppendUint64(b, uint64(l.Deadline))
	b = binary.BigEndian.AppendUint64(b, uint64(l.ReadyAt))
	b = binary.BigEndian.AppendUint64(b, l.Nonce)
	// The deadline alone does not say how long the lease was, and an extension may ask for the same length again.
	b = binary.AppendUvarint(b, uint64(l.Duration))
	b = binary.AppendUvarint(b, uint64(l.Attempt))
	b = l.Policy.Append(b)
	b = appendString(b, l.Identity)
	return append(appendString(b, l.LastError), l.Extensions...)
}

// appendVersion appends the version, and the fields that come with it.
func (l *Lease) appendVersion(b []byte) []byte {
	// The start follows from the deadline until that is moved, so most leases need no bytes for it.
	moved := l.Deadline - l.Duration - l.StartedAt
	if l.Extensions != "" {
		b = binary.AppendUvarint(append(b, extendedLease), uint64(l.Heartbeat))
		return appendFlag(binary.AppendVarint(b, moved), l.Constraints != nil)
	}
	if l.Heartbeat != 0 {
		b = binary.AppendUvarint(append(b, formatV6), uint64(l.Heartbeat))
	}
	if moved != 0 {
		b = binary.AppendVarint(append(b, formatV5), moved)
	}
	if l.Constraints != nil {
		return append(b, formatV4)
	}
	return append(b, formatV3)
}

// readVersion is the reverse of appendVersion. version is the last one, if there are several.
func (l *Lease) readVersion(r *Reader) (version byte, moved int64, constrained bool) {
	if version = r.Byte(); version == extendedLease {
		l.Heartbeat = int32(r.uvarint())
		return version, r.varint(), r.Byte() != 0
	}
	if version == formatV6 {
		l.Heartbeat, version = int32(r.uvarint()), r.Byte()
	}
	if version == formatV5 {
		moved, version = r.varint(), r.Byte()
	}
	r.Bad = r.Bad || version != formatV3 && version != formatV4
	return version, moved, version == formatV4
}

func (l *Lease) decode(b []byte) error {
	*l = Lease{}
	r := Reader{Rest: b}
	version, moved, constrained := l.readVersion(&r)
	if constrained {
		l.Constraints = readConstraints(&r)
	}
	// The pass must be set after the location, which is replaced as a whole.
	l.Loc = locationOf(r.Byte())
	l.Loc.Pass = r.uvarint()
	l.Size = int32(r.uvarint())
	copy(l.ID[:], r.Bytes(16))
	l.AddedAt = int64(r.U64())
	l.Deadline = int64(r.U64())
	l.ReadyAt = int64(r.U64())
	l.Nonce = r.U64()
	l.Duration = int64(r.uvarint())
	l.StartedAt = l.Deadline - l.Duration - moved
	l.Attempt = int32(r.uvarint())
	l.Policy.read(&r)
	l.Identity = r.str()
	l.LastError = r.str()
	if version == extendedLease {
		l.Extensions = r.lastExtensions()
	}
	return r.end("lease")
}

// Scheduled is a row of the space timers: a task that waits for a time, which is in the key.
type Scheduled struct {
	Attempt int32 // attempts so far; 0 for a task that was delayed when it was added
	// Admitted says that the task is due and has a slot of its key.
	Admitted  bool
	Loc       Location
	LastError string
}

// Append appends the stored form of s.
func (s *Scheduled) Append(b []byte) []byte {
	version := byte(FormatV1)
	// The version doubles as the flag, so that tasks without a key keep the format that older programs read.
	if s.Admitted {
		version = formatV2
	}
	b = append(b, version, s.Loc.byte())
	b = binary.AppendUvarint(b, uint64(s.Attempt))
	return appendString(b, s.LastError)
}

// Decode replaces s by the row b.
func (s *Scheduled) Decode(b []byte) error {
	*s = Scheduled{}
	r := Reader{Rest: b}
	version := r.Byte()
	if s.Admitted = version == formatV2; !s.Admitted && version != FormatV1 {
		return Corrupt("timer")
	}
	s.Loc = locationOf(r.Byte())
	s.Attempt = int32(r.uvarint())
	s.LastError = r.str()
	return r.end("timer")
}

// when is a row of the space when: the time in the task's key in timers. The timer index is ordered by time, so without
// this row a single task could only be found by scanning all of it.
type when int64

// Append appends the stored form of w.
func (w when) Append(b []byte) []byte { return binary.BigEndian.AppendUint64(b, uint64(w)) }

// DeadRow is a row of the space dead.
type DeadRow struct {
	Attempt   int32 // attempts that were made
	Loc       Location
	DeadAt    int64 // unix nanoseconds
	LastError string
	Cause     Cause
}

// Append appends the stored form of d.
func (d *DeadRow) Append(b []byte) []byte {
	version, extensions := d.Cause.format()
	b = append(b, version, d.Loc.byte())
	b = binary.BigEndian.AppendUint64(b, uint64(d.DeadAt))
	b = binary.AppendUvarint(b, uint64(d.Attempt))
	return append(appendString(b, d.LastError), extensions...)
}

func (d *DeadRow) decode(b []byte) error {
	*d = DeadRow{}
	r := Reader{Rest: b}
	// A row of an unknown version is refused: guessing its layout could point to the wrong body.
	version := r.Byte()
	if version != FormatV1 && version != extendedRecord {
		return Corrupt("dead task")
	}
	d.Loc = locationOf(r.Byte())
	d.DeadAt = int64(r.U64())
	d.Attempt = int32(r.uvarint())
	d.LastError = r.str()
	if version == extendedRecord {
		d.Cause = r.lastExtensions().cause()
	}
	return r.end("dead task")
}

// HoldReasons say what a held task waits for. Their bits are on disk.
type HoldReasons uint8

// The reasons to hold a task. Its key is the last gate that a task passes, so HeldByKey never occurs with another one.
const (
	HeldByKey HoldReasons = 1 << iota
	HeldByDependency
	HeldByValue // for other tasks with its unique value
	// HeldRevived goes with HeldByDependency, and says that the task has come back with a parent. It needs feature.Superseding.
	HeldRevived
	// HeldByWait suspends a task until its wait is over, at Held.At at the latest. HeldToRewind holds a redriven task until
	// the failures in its journal have been reopened. Both need feature.Steps.
	HeldByWait
	HeldToRewind
)

// Held is a row of the space held: a task that waits for other tasks. Its body is deferred.
type Held struct {
	Reasons HoldReasons
	Attempt int32 // attempts so far
	// At is the earliest start, as a time of the timer index, or 0. It is negative if a worker has had the task; see OwnTime.
	At        int64
	LastError string
	// Place is where a task that is HeldByKey stands in the line of its key.
	Place Location
}

// Blocked reports whether the task waits for parents or members.
func (h *Held) Blocked() bool { return h.Reasons&HeldByDependency != 0 }

// Aside reports whether the task waits for parents, members, another task with its value, a step or its failure handler. It then counts towards its queue's
// max_dependents instead of max_length, and is not dropped.
func (h *Held) Aside() bool {
	return h.Reasons&(HeldByDependency|HeldByValue|HeldByHandler) != 0 || h.Suspended()
}

// Suspended reports whether the task's journal decides when it goes on. It then has a JournalTimer at h.At.
func (h *Held) Suspended() bool { return h.Reasons&(HeldByWait|HeldToRewind) != 0 }

// Append appends the stored form of h.
func (h *Held) Append(b []byte) []byte {
	b = append(b, FormatV1, byte(h.Reasons), h.Place.Priority)
	b = binary.AppendUvarint(b, h.Place.Pass)
	b = binary.AppendVarint(b, h.At)
	b = binary.AppendUvarint(b, uint64(h.Attempt))
	return appendString(b, h.LastError)
}

func (h *Held) decode(b []byte) error {
	r := Reader{Rest: b}
	version := r.Byte()
	*h = Held{Reasons: HoldReasons(r.Byte()), Place: Location{Priority: r.Byte(), Pass: r.uvarint()}}
	h.At, h.Attempt, h.LastError = r.varint(), int32(r.uvarint()), r.str()
	// Nothing would ever release a task that is held for no reason.
	if version != FormatV1 || h.Reasons == 0 || h.Place.Priority > MaxPriority {
		return Corrupt("held task")
	}
	return r.end("held task")
}

// readBody fills in what only the body of a waiting task knows. The body is valid until the next read of v.
func (t *StoredTask) readBody(v View, uid uint64) ([]byte, error) {
	body, ok, err := v.Get(t.Loc.Space(), t.Loc.AppendBodyKey(nil, uid, t.Seq))
	if err != nil {
		return nil, err
	}
	// A body and its state are deleted in one batch, so no view can see just one of them.
	if !ok {
		return nil, Corrupt("waiting task without a body")
	}
	// BodyID comes first because it checks the body. The other accessors rely on that.
	if t.ID, err = BodyID(body); err != nil {
		return nil, err
	}
	t.AddedAt, t.Size, t.Constraints = BodyAddedAt(body), len(body), BodyConstraints(body)
	t.KeepCompleted = BodyOptions(body).KeepCompleted
	if t.Cause.Handler != nil {
		var decoded Body
		err = decoded.Decode(body)
		t.Cause.Handler = decoded.completeLink(t.Cause.Handler)
	}
	return body, err
}

// Late is a row of the space late: the nonce of an expired lease. It exists until the task is leased again, is redriven
// or ends, and proves that a token is that of the task's last worker.
type Late uint64

// Append appends the stored form of l.
func (l Late) Append(b []byte) []byte { return binary.BigEndian.AppendUint64(b, uint64(l)) }

// TimedLate is a Late for an attempt with a timeout. It needs feature.Timeouts.
type TimedLate struct {
	Late
	Until int64 // when the attempt can no longer complete its task, on the partition's clock
}

// Append appends the stored form of l.
func (l TimedLate) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(l.Late.Append(b), uint64(l.Until))
}

func decodeLate(row []byte) (l TimedLate, ok bool) {
	r := Reader{Rest: row}
	if l = (TimedLate{Late(r.U64()), Never}); len(r.Rest) > 0 {
		l.Until = int64(r.U64())
	}
	return l, r.end("late") == nil
}

// Restored reports whether the lease is from a backup, so that no worker can end it.
func (l *Lease) Restored() bool {
	_, ok := l.Extensions.Get(tagRestored)
	return ok
}

// WithNonce returns a row with another nonce, so that the token of its lease is no longer accepted. It returns nil for a
// row that has none, or cannot be read. mark makes the lease Restored, which needs feature.StagedRestores.
func WithNonce(space keyspace.Space, row []byte, nonce func() uint64, mark bool) []byte {
	switch space {
	case SpaceLate:
		return Late(nonce()).Append(nil)
	case SpaceLeases, SpaceStopping:
		if l := new(Lease); l.decode(row) == nil {
			l.Nonce = nonce()
			if mark {
				l.Extensions = l.Extensions.With(tagRestored, []byte{1})
			}
			return l.Append(nil)
		}
	}
	return nil
}

// FindLate returns the task of a token, if its lease has expired and was the last one. until is as in TimedLate, or Never.
func FindLate(v View, t routing.Token) (task Found, until int64, ok bool, err error) {
	value, _, err := v.Get(SpaceLate, appendSeqKey(nil, t.UID, t.Seq))
	late, ok := decodeLate(value)
	// With another nonce, a later worker has had the task, and only that one may still complete it.
	if err != nil || !ok || late.Late != Late(t.Nonce) {
		return task, Never, false, err
	}
	f, ok, err := FindTask(v, t.UID, t.ID)
	// An id can be used again, so only the sequence number proves that this is the same task.
	return f, late.Until, ok && !f.Gone && f.Seq == t.Seq && f.State != StoredLeased, err
}

// late discards what is of no use. Without the row, a task is merely delivered again.
func (c *checker) late(key, value []byte) {
	// A task that has outlived a lease is always deferred, so the backlog need not be searched.
	if _, ok := decodeLate(value); len(key) != 16 || !ok || c.bodyAt(deferred, LastSeq(key)) == nil {
		c.discard("the row leads to no task")
	}
}

// stopping checks the lease of a cancelled task, which still counts for its key.
func (c *checker) stopping(key, value []byte) {
	var l Lease
	if c.seqOf(key, 16) == 0 || l.decode(value) != nil {
		c.discard("the row cannot be read")
	} else if t := l.Constraints; t.GetKey() != "" {
		c.page.Keys = append(c.page.Keys, KeyFact{Key: []byte(t.Key), Lane: t.Lane, Task: true, Admitted: true, Epoch: uint32(t.Sequence >> EpochShift)})
	}
}

// A checkpoint lasts through all states of its task. It has two rows, so that an owner can load the sizes without the values.
const (
	checkpointSize = iota
	checkpointValue
)

func checkpointKey(uid uint64, kind byte, seq uint64) []byte { return waitsKey(uid, kind, seq) }

// SetCheckpoint writes the checkpoint of task seq, or deletes it if v is nil. It needs feature.Progress.
func (b *Batch) SetCheckpoint(uid, seq uint64, v *Value) {
	var size, value []byte
	if v != nil {
		size, value = binary.AppendUvarint([]byte{FormatV1}, uint64(v.Size())), v.Append(nil)
	}
	b.Change(Change{SpaceCheckpoints, checkpointKey(uid, checkpointSize, seq), size})
	b.Change(Change{SpaceCheckpoints, checkpointKey(uid, checkpointValue, seq), value})
}

// GetCheckpoint returns the checkpoint of task seq, or nil.
func GetCheckpoint(v View, uid, seq uint64) (*Value, error) {
	return getValue(v, SpaceCheckpoints, checkpointKey(uid, checkpointValue, seq))
}

// readCheckpoints returns the sizes of all checkpoints, by sequence number.
func readCheckpoints(v View, uid uint64) (map[uint64]int32, error) {
	sizes := map[uint64]int32{}
	return sizes, v.Scan(SpaceCheckpoints, checkpointKey(uid, checkpointSize, 0), checkpointKey(uid, checkpointValue, 0), false, func(key, value []byte) bool {
		sizes[LastSeq(key)] = int32(sizeOfCheckpoint(value))
		return true
	})
}

func sizeOfCheckpoint(row []byte) int {
	r := Reader{Rest: row}
	r.Byte()
	return int(r.uvarint())
}

// checkpoint checks either row of a checkpoint. Without them, the next attempt starts from the beginning.
func (c *checker) checkpoint(key, _ []byte) {
	seq := c.seqOf(key, 17)
	v, _ := GetCheckpoint(remedied{c.view, c}, c.UID, seq)
	_, leased := c.lease(seq)
	if v == nil || key[8] > checkpointValue || !leased && c.bodyAt(deferred, seq) == nil ||
		int64(sizeOfCheckpoint(c.get(SpaceCheckpoints, checkpointKey(c.UID, checkpointSize, seq)))) != v.Size() {
		c.discard("the checkpoint is damaged, or leads to no task")
	} else if key[8] == checkpointValue {
		c.Census.Checkpoints++
		c.Census.Bytes += v.Size()
	}
}
