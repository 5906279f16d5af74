package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"time"
)

// Meta is the meta row of a partition. Every batch ends with a new version of it, so after a crash it agrees exactly
// with the other rows.
type Meta struct {
	// UID is a random number that is chosen when the partition is first loaded. All its other rows have it in their
	// keys.
	UID uint64
	// RangeID is incremented by each owner that loads the partition. The store refuses the batches of older owners.
	RangeID uint64
	// Batch is the number of the last batch under this range id. The store accepts only the next number.
	Batch uint64
	// NextSeq is the sequence number of the next task, from 1 on.
	NextSeq uint64
	// LastAdded is the AddedAt of the last task, in unix nanoseconds. It keeps these times from running backwards
	// when another owner, with another clock, takes over.
	LastAdded int64
	Counts    Counts
	// Timers is stored only while there are scheduled tasks. Without any, its counts are 0 wherever the marks are.
	Timers TimerCounts
	// Bytes is the size of the bodies and last errors of all tasks, of their checkpoints, journals and logs, of what is kept of completed
	// ones, of schedules and of unique windows.
	// What earlier versions have stored may be missing.
	Bytes      int64
	Priorities [MaxPriority + 1]priorityMeta
	// Used has bit p set if Priorities[p] has ever been counted. The other priorities are not written, which keeps
	// a row short that is part of every batch.
	Used byte
	// FirstLetter is the sequence number of the first dead letter that has arrived, or 0. Only later tasks can have an
	// error without having failed here, so a search for errors skips the backlog of partitions without one.
	FirstLetter uint64
	// WorkedAt is set only beside FirstLetter. It is when a worker last took a dead letter, in unix nanoseconds, or 0. Once
	// a worker has taken any other task it is Never, which is later than any time.
	WorkedAt int64
	Spared   Spared
	// Blocked is how many of the held tasks are Aside. It is stored only if Tagged is set; otherwise each
	// owner counts them, and they count towards max_length.
	Blocked int64
	// These are stored only if Tagged is set. LastEnded is when a task last ended, in unix nanoseconds. Checkpoints is the
	// number of tasks that have one.
	LastEnded   int64
	Kept        KeptCounts
	Checkpoints int64
	// These need feature.Fourth. Suspects says that the space of that name has rows, and ExpiringHandled that a task with a
	// failure handler or a waiting caller may have a time to live.
	Suspects, ExpiringHandled bool
	// FirstJournalTimer is a lower bound of the times of all journal timers, or 0 if there are none. It needs feature.Steps.
	FirstJournalTimer int64
	// The next two need feature.History. No task after LastArchived has an archive. StatsHour is the hour in which statistics were last
	// written, or 0.
	LastArchived uint64
	StatsHour    int64
	Abandoned    Abandoned
	Trimmed      *Trimmed
	// Tagged says that the row is stored in its last version, which needs feature.ExtensibleRows. Only that version
	// has Extensions: those of its tagged fields that have no field here.
	Tagged     bool
	Extensions Extensions
}

// lettersWorkedFor is how long a partition counts as having workers after one takes a dead letter. It may only have been
// someone inspecting it.
const lettersWorkedFor = int64(time.Hour)

// Use says what a partition, or a queue, is used for.
type Use struct {
	// Letters says that dead letters have arrived. Worked says that a worker has taken one lately, or another task ever.
	Letters, Worked bool
}

// Use returns what the partition is used for at a time in unix nanoseconds.
func (m *Meta) Use(now int64) Use {
	if m.FirstLetter != 0 {
		return Use{Letters: true, Worked: m.Counts.Leased > 0 || m.WorkedAt != 0 && m.WorkedAt > now-lettersWorkedFor}
	}
	u := Use{Worked: m.Counts.Leased > 0}
	for i := range m.Priorities {
		// Only handing out a task advances the virtual time.
		u.Worked = u.Worked || m.Priorities[i].Base != 0
	}
	return u
}

// UseUntil returns when Use next changes by itself, or Never.
func (m *Meta) UseUntil(now int64) int64 {
	if m.FirstLetter != 0 && m.WorkedAt > now-lettersWorkedFor {
		return m.WorkedAt + lettersWorkedFor
	}
	return Never
}

// NoteLetter records that a dead letter has arrived.
func (m *Meta) NoteLetter(seq uint64) {
	if m.FirstLetter != 0 {
		return
	}
	if m.Use(0).Worked {
		m.WorkedAt = Never
	}
	m.FirstLetter = seq
}

// NoteLease records that a worker has taken the task with this body.
func (m *Meta) NoteLease(body []byte, now int64) {
	if m.FirstLetter == 0 || m.WorkedAt == Never {
		return
	}
	var b Body
	if m.WorkedAt = Never; b.Decode(body) == nil && b.IsLetter() {
		m.WorkedAt = now
	}
}

// Add adds the use of another partition of the same queue.
func (u *Use) Add(o Use) { u.Letters, u.Worked = u.Letters || o.Letters, u.Worked || o.Worked }

// OnlyLetters reports whether the queue only stores dead letters, and has no workers.
func (u Use) OnlyLetters() bool { return u.Letters && !u.Worked }

// priorityMeta is the part of the meta row that belongs to one priority.
type priorityMeta struct {
	Fresh int64 // tasks in the backlog without a lease
	// Base is the virtual time that the priority has reached. Last is the pass of the last task that was added without
	// a fairness key; those of other keys have rows of their own in passes.
	Base, Last uint64
	// Low is a lower bound of the passes of fresh tasks. Scans of the backlog start there, so that they do not have to
	// skip the tombstones of everything that was handed out before.
	Low uint64
}

// Counts are numbers of tasks by the rows that they have.
type Counts struct {
	Fresh     int64 // in the backlog without a lease, over all priorities
	Scheduled int64 // in the timer index, whether their time has come or not
	Leased    int64
	Dead      int64
	Held      int64
}

// Tasks returns the number of all tasks, dead ones included.
func (c Counts) Tasks() int64 { return c.Fresh + c.Scheduled + c.Leased + c.Dead + c.Held }

// Waiting returns the number of tasks that are neither leased nor dead.
func (c Counts) Waiting() int64 { return c.Fresh + c.Scheduled + c.Held }

func (c Counts) String() string {
	return fmt.Sprintf("%d fresh, %d scheduled, %d held, %d leased and %d dead tasks", c.Fresh, c.Scheduled, c.Held, c.Leased, c.Dead)
}

// Length returns the number of tasks that count towards the queue's max_length.
func (m *Meta) Length() int64 { return m.Counts.Waiting() - m.Dependents() }

// Dependents returns the number of tasks that count towards its max_dependents.
func (m *Meta) Dependents() int64 {
	if !m.Tagged {
		return 0
	}
	return m.Blocked
}

// Count adds n, which may be negative, to the number of fresh tasks of a priority.
func (m *Meta) Count(priority uint8, n int64) {
	m.Counts.Fresh += n
	m.Priorities[priority].Fresh += n
	// The bit stays set when the last task has left. If the virtual time started again from 0, keys whose rows in
	// passes are from before would have to wait until it caught up with them.
	m.Used |= 1 << priority
}

// Young reports whether the ids of ended tasks may still be needed, for a repeated add or for their outcomes. A partition that is
// no longer used must keep its rows for that long. now is in unix nanoseconds.
func (m *Meta) Young(now int64) bool {
	return m.LastAdded > 0 && now-m.LastAdded < DedupWindow || m.LastEnded > 0 && now-m.LastEnded < OutcomeWindow
}

// NewMeta returns the meta row of a new partition. Sequence numbers start at 1, so that 0 can mean "none".
func NewMeta(uid uint64) Meta { return Meta{UID: uid, NextSeq: 1} }

// The versions of the meta row. Below feature.ExtensibleRows, a row is written in the lowest one that can express it.
const (
	// MetaVersion is the last version, in which all optional fields are tagged; see Meta.Tagged.
	MetaVersion = 7
	// metaWithTimers is the version of a row with all untagged fields.
	metaWithTimers = 6
	// metaWithoutTimers is the version of a row without TimerCounts.
	metaWithoutTimers = 5
	// metaWithoutHeld is the version of a row that counts no held tasks.
	metaWithoutHeld = 4
	// metaWithoutBytes is the version of a row whose Bytes are 0, such as the one that matching.take creates.
	metaWithoutBytes = 3
	// metaFixed is the length of the fields that fence: version, uid, range id and batch.
	metaFixed = 1 + 3*8
)

// version returns the version in which m is stored.
func (m *Meta) version() byte {
	switch {
	case m.Tagged:
		return MetaVersion
	case m.hasTimers():
		return metaWithTimers
	case m.Counts.Held != 0:
		return metaWithoutTimers
	case m.Bytes != 0:
		return metaWithoutHeld
	}
	return metaWithoutBytes
}

func (m *Meta) hasTimers() bool { return m.Counts.Scheduled != 0 && !m.Timers.Unknown }

// Append appends the stored form of m.
func (m *Meta) Append(b []byte) []byte {
	version := m.version()
	// The fields that fence have fixed positions, because MetaIdentity reads them for every write without decoding
	// the rest.
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, m.UID)
	b = binary.BigEndian.AppendUint64(b, m.RangeID)
	b = binary.BigEndian.AppendUint64(b, m.Batch)
	b = binary.AppendUvarint(b, m.NextSeq)
	b = binary.AppendVarint(b, m.LastAdded)
	// The number of fresh tasks is the sum over the priorities and is not stored again.
	b = binary.AppendVarint(b, m.Counts.Scheduled)
	b = binary.AppendVarint(b, m.Counts.Leased)
	b = binary.AppendVarint(b, m.Counts.Dead)
	if version == MetaVersion {
		return m.appendTagged(m.appendPriorities(b))
	}
	if version >= metaWithoutTimers {
		b = binary.AppendVarint(b, m.Counts.Held)
	}
	if version == metaWithTimers {
		b = m.Timers.append(b)
	}
	if version >= metaWithoutHeld {
		b = binary.AppendVarint(b, m.Bytes)
	}
	if b = m.Spared.append(m.appendPriorities(b)); m.FirstLetter != 0 {
		b = m.appendLetters(b)
	}
	return b
}

func (m *Meta) appendPriorities(b []byte) []byte {
	b = append(b, m.Used)
	for used := m.Used; used != 0; used &= used - 1 {
		l := &m.Priorities[bits.TrailingZeros8(used)]
		b = binary.AppendVarint(b, l.Fresh)
		b = binary.AppendUvarint(b, l.Base)
		b = binary.AppendUvarint(b, l.Last)
		b = binary.AppendUvarint(b, l.Low)
	}
	return b
}

func (m *Meta) appendLetters(b []byte) []byte {
	if b = binary.AppendUvarint(b, m.FirstLetter); m.WorkedAt != 0 {
		b = binary.AppendVarint(b, m.WorkedAt)
	}
	return b
}

func (m *Meta) appendTagged(b []byte) []byte {
	var room [128]byte // The row is part of every batch, so its values are not allocated.
	value := room[:0]
	if m.Bytes != 0 {
		b = appendExtension(b, metaTagBytes, binary.AppendVarint(value, m.Bytes))
	}
	if m.Counts.Held != 0 {
		b = appendExtension(b, metaTagHeld, binary.AppendVarint(value, m.Counts.Held))
	}
	if m.hasTimers() {
		b = appendExtension(b, metaTagTimers, m.Timers.append(value))
	}
	if m.Spared != (Spared{}) {
		b = appendExtension(b, metaTagSpared, m.Spared.appendCounts(value))
	}
	if m.FirstLetter != 0 {
		b = appendExtension(b, metaTagLetters, m.appendLetters(value))
	}
	if m.Blocked != 0 {
		b = appendExtension(b, metaTagBlocked, binary.AppendVarint(value, m.Blocked))
	}
	if m.LastEnded != 0 {
		b = appendExtension(b, metaTagLastEnded, binary.AppendVarint(value, m.LastEnded))
	}
	if m.Kept != (KeptCounts{}) {
		b = appendExtension(b, metaTagKept, m.Kept.append(value))
	}
	if m.Checkpoints != 0 {
		b = appendExtension(b, metaTagCheckpoints, binary.AppendVarint(value, m.Checkpoints))
	}
	if m.Suspects {
		b = appendExtension(b, metaTagSuspects, value)
	}
	if m.ExpiringHandled {
		b = appendExtension(b, metaTagExpiringHandled, value)
	}
	if m.FirstJournalTimer != 0 {
		b = appendExtension(b, metaTagFirstJournalTimer, binary.AppendVarint(value, m.FirstJournalTimer))
	}
	if m.LastArchived != 0 {
		b = appendExtension(b, metaTagLastArchived, binary.AppendUvarint(value, m.LastArchived))
	}
	if m.StatsHour != 0 {
		b = appendExtension(b, metaTagStatsHour, binary.AppendVarint(value, m.StatsHour))
	}
	if m.Abandoned.ids != "" {
		b = appendExtension(b, metaTagAbandoned, m.Abandoned.append(value))
	}
	if m.Trimmed != nil {
		b = appendExtension(b, metaTagTrimmed, m.Trimmed.append(value))
	}
	if m.Kept.Emptied != 0 {
		b = appendExtension(b, metaTagEmptied, binary.AppendVarint(value, m.Kept.Emptied))
	}
	return append(b, m.Extensions...)
}

// ErrNotMigrated is the error of a meta row from before feature.Base. The store migrates those before it takes calls.
var ErrNotMigrated = errors.New("matching: the partition was stored by an earlier release and has not been migrated yet")

// KnownMeta returns an error for a meta row of a version that this program does not read. Unless that is
// ErrNotMigrated, callers in the store must treat it as fatal for the member, since other members may know the version
// and apply the command.
func KnownMeta(b []byte) error {
	switch {
	// An empty row is damaged, not newer. Decode reports it, which fails the call but does not stop the member.
	case len(b) == 0:
	case b[0] < metaWithoutBytes:
		return ErrNotMigrated
	case b[0] > MetaVersion:
		return fmt.Errorf("matching: partition meta has version %d, this program reads version %d: use the one that wrote it", b[0], MetaVersion)
	}
	return nil
}

// Decode replaces m by the row b.
func (m *Meta) Decode(b []byte) error {
	*m = Meta{}
	if err := KnownMeta(b); err != nil {
		return err
	}
	r := Reader{Rest: b}
	version := r.Byte()
	m.UID, m.RangeID, m.Batch = r.U64(), r.U64(), r.U64()
	m.NextSeq, m.LastAdded = r.uvarint(), r.varint()
	m.Counts.Scheduled, m.Counts.Leased, m.Counts.Dead = r.varint(), r.varint(), r.varint()
	m.Timers.Unknown = m.Counts.Scheduled != 0
	var valid bool
	if m.Tagged = version == MetaVersion; m.Tagged {
		valid = m.readPriorities(&r) && m.readTagged(&r)
	} else {
		valid = m.readUntagged(&r, version)
	}
	r.Bad = r.Bad || !valid
	return r.end("partition meta")
}

// The functions that read a part of the row report whether it makes sense.

func (m *Meta) readUntagged(r *Reader, version byte) bool {
	if version >= metaWithoutTimers {
		m.Counts.Held = r.varint()
	}
	if version == metaWithTimers && !m.readTimers(r) {
		return false
	}
	if version >= metaWithoutHeld {
		m.Bytes = r.varint()
	}
	return m.readPriorities(r) && m.Spared.read(r) && (len(r.Rest) == 0 || m.readLetters(r))
}

func (m *Meta) readTagged(r *Reader) bool {
	for last := Tag(0); len(r.Rest) > 0; {
		next := *r
		tag, value := next.extension()
		in, valid := Reader{Rest: value}, true
		switch tag {
		case metaTagBytes:
			m.Bytes = in.varint()
		case metaTagHeld:
			m.Counts.Held = in.varint()
		case metaTagTimers:
			valid = m.readTimers(&in)
		case metaTagSpared:
			valid = m.Spared.readCounts(&in)
		case metaTagLetters:
			valid = m.readLetters(&in)
		case metaTagBlocked:
			m.Blocked = in.varint()
		case metaTagLastEnded:
			m.LastEnded = in.varint()
		case metaTagKept:
			m.Kept.read(&in)
		case metaTagCheckpoints:
			m.Checkpoints = in.varint()
		case metaTagSuspects:
			m.Suspects = true
		case metaTagExpiringHandled:
			m.ExpiringHandled = true
		case metaTagFirstJournalTimer:
			m.FirstJournalTimer = in.varint()
		case metaTagLastArchived:
			m.LastArchived = in.uvarint()
		case metaTagStatsHour:
			m.StatsHour = in.varint()
		case metaTagAbandoned:
			valid = m.Abandoned.read(&in)
		case metaTagTrimmed:
			m.Trimmed = readTrimmed(&in)
		case metaTagEmptied:
			m.Kept.Emptied = in.varint()
		default:
			m.Extensions = r.lastExtensions()
			return true
		}
		if !valid || tag <= last || next.Bad || in.Bad || len(in.Rest) > 0 {
			return false
		}
		*r, last = next, tag
	}
	return true
}

func (m *Meta) readTimers(r *Reader) bool {
	m.Timers.Unknown = false
	m.Timers.read(r)
	return m.Counts.Scheduled != 0
}

func (m *Meta) readPriorities(r *Reader) bool {
	// A bit for a priority that does not exist would index Priorities out of range below.
	if m.Used = r.Byte(); m.Used >= 1<<len(m.Priorities) {
		return false
	}
	for used := m.Used; used != 0; used &= used - 1 {
		l := &m.Priorities[bits.TrailingZeros8(used)]
		l.Fresh, l.Base, l.Last, l.Low = r.varint(), r.uvarint(), r.uvarint(), r.uvarint()
		m.Counts.Fresh += l.Fresh
	}
	return true
}

func (m *Meta) readLetters(r *Reader) bool {
	if m.FirstLetter = r.uvarint(); len(r.Rest) == 0 {
		return m.FirstLetter != 0
	}
	m.WorkedAt = r.varint()
	return m.FirstLetter != 0 && m.WorkedAt != 0
}

// MetaIdentity reads only the fields that fence. ok is false if the row is too short or of an unknown version.
func MetaIdentity(b []byte) (uid, rangeID, batch uint64, ok bool) {
	if len(b) < metaFixed || KnownMeta(b) != nil {
		return 0, 0, 0, false
	}
	return binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:]), binary.BigEndian.Uint64(b[17:]), true
}
