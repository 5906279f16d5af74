package rows

import (
	"encoding/binary"
	"math/bits"
)

// MaxKey is the maximum length of a task's key in bytes. Rows store the length in one byte.
const MaxKey = 255

// Ties are what connects a task with other tasks. The lease repeats them, so that ending a task reads no body. A plain
// task has none: its *Ties is nil.
type Ties struct {
	Key    string // at most MaxKey bytes
	Unique string
	Flags  TieFlags
	// Sequence grows with each task of the key. The partition sets it when it adds the task.
	Sequence uint64
	// Lane is the task's lane within its key: its priority, or GroupLane in an ordered queue. The partition sets it too.
	Lane uint8
	// Replaced is the sequence number of the last add that replaced the task's content, or 0.
	Replaced uint64
	// Origin is set if the task was moved here from another queue: when it was first added, in unix nanoseconds. It
	// needs feature.Superseding.
	Origin int64
	// Caller is set for a child; see GetCaller. It needs feature.Steps.
	Caller string
	// Age is how long a unique task had waited in an outbox when it arrived, in nanoseconds. ContentAt is when its content was
	// made, in unix nanoseconds, or 0 if that was at its arrival. Both need feature.RelayedTasks.
	Age, ContentAt int64
}

// TieFlags are options of a task's ties. Their bits are on disk.
type TieFlags uint32

// These are set only in the stored form, where they say that the fields of their names follow.
const (
	tieReplaced TieFlags = 1 << 0
	tieOrigin   TieFlags = 1 << 4
	tieCaller   TieFlags = 1 << 13
	tieAge      TieFlags = 1 << 20 // with ContentAt
)

// The flags of a task with a unique value. Programs that do not know one keep it and ignore it.
const (
	// TieLatest says that the last add asked for the newest content to win.
	TieLatest TieFlags = 1 << (1 + iota)
	// TieFirst says that the add would have been merged into any live task.
	TieFirst
	// TieOutdated is set only in a lease. Newer content waits for the attempt to end.
	TieOutdated
)

// GetKey returns the key, or "" for a plain task.
func (t *Ties) GetKey() string {
	if t == nil {
		return ""
	}
	return t.Key
}

// GetUnique returns the unique value, or "" for a plain task.
func (t *Ties) GetUnique() string {
	if t == nil {
		return ""
	}
	return t.Unique
}

// GetSequence returns the task's number within its key, or 0 if it has no key.
func (t *Ties) GetSequence() uint64 {
	if t == nil {
		return 0
	}
	return t.Sequence
}

// Has reports whether any of the flags is set.
func (t *Ties) Has(f TieFlags) bool { return t != nil && t.Flags&f != 0 }

// Append appends the stored form of t.
func (t *Ties) Append(b []byte) []byte {
	// These have fixed places, for NumberBody and BodyKey.
	b = binary.BigEndian.AppendUint64(b, t.Sequence)
	b = append(append(b, t.Lane, byte(len(t.Key))), t.Key...)
	b = appendString(b, t.Unique)
	flags := t.Flags
	if t.Replaced != 0 {
		flags |= tieReplaced
	}
	if t.Origin != 0 {
		flags |= tieOrigin
	}
	if t.Caller != "" {
		flags |= tieCaller
	}
	if t.Age != 0 || t.ContentAt != 0 {
		flags |= tieAge
	}
	if b = binary.AppendUvarint(b, uint64(flags)); t.Replaced != 0 {
		b = binary.AppendUvarint(b, t.Replaced)
	}
	if t.Origin != 0 {
		b = binary.AppendUvarint(b, uint64(t.Origin))
	}
	if t.Caller != "" {
		b = appendString(b, t.Caller)
	}
	if flags&tieAge != 0 {
		b = binary.AppendVarint(b, t.Age)
		b = binary.AppendVarint(b, t.ContentAt)
	}
	return b
}

func readTies(r *Reader) *Ties {
	// The lane is used as an index, so a damaged byte must not leave the range.
	t := &Ties{Sequence: r.U64(), Lane: min(r.Byte(), MaxPriority)}
	t.Key = string(r.Bytes(int(r.Byte())))
	t.Unique = r.str()
	if t.Flags = TieFlags(r.uvarint()); t.Has(tieReplaced) {
		t.Flags, t.Replaced = t.Flags&^tieReplaced, r.uvarint()
	}
	if t.Has(tieOrigin) {
		t.Flags, t.Origin = t.Flags&^tieOrigin, int64(r.uvarint())
	}
	if t.Has(tieCaller) {
		t.Flags = t.Flags &^ tieCaller
		t.Caller = r.str()
	}
	if t.Has(tieAge) {
		t.Flags &^= tieAge
		t.Age = r.varint()
		t.ContentAt = r.varint()
	}
	return t
}

// skipTies is readTies without allocating. It returns only the key.
func skipTies(r *Reader) (key []byte) {
	r.Bytes(8 + 1) // sequence number and lane
	key = r.Bytes(int(r.Byte()))
	r.strBytes() // unique value
	flags := TieFlags(r.uvarint())
	for range bits.OnesCount32(uint32(flags & (tieReplaced | tieOrigin))) {
		r.uvarint()
	}
	if flags&tieCaller != 0 {
		r.strBytes()
	}
	if flags&tieAge != 0 {
		r.varint()
		r.varint()
	}
	return key
}

// atTies returns a reader at the ties of a body, and whether it has some.
func atTies(body []byte) (r Reader, tied bool) {
	// Plain tasks pay one comparison and no bytes.
	if body[0] < formatV3 {
		return r, false
	}
	r.Rest = body
	// The ties follow the priority, the weight and the fairness key, so they can be reached without decoding the rest.
	r.Bytes(shareAt(body) + 5)
	r.Bytes(int(r.Byte()))
	_, tied = r.beforeTies(body[0])
	return r, tied
}

// BodyTies reads the ties of a stored body. It returns nil for a plain task.
func BodyTies(body []byte) *Ties {
	r, tied := atTies(body)
	if !tied {
		return nil
	}
	return readTies(&r)
}

// BodyHasFlag is BodyTies(body).Has(f) without allocating.
func BodyHasFlag(body []byte, f TieFlags) bool {
	r, tied := atTies(body)
	if !tied {
		return false
	}
	r.Bytes(8 + 1)
	r.Bytes(int(r.Byte())) // key
	r.strBytes()           // unique value
	return TieFlags(r.uvarint())&f != 0
}

// BodyKey reads the key of a stored body, if it has one. The result aliases body.
func BodyKey(body []byte) []byte {
	r, tied := atTies(body)
	if !tied {
		return nil
	}
	r.Bytes(8 + 1)
	return r.Bytes(int(r.Byte()))
}

// NumberBody copies the sequence number and the lane of t into a body that has ties.
func NumberBody(body []byte, t *Ties) {
	at, _ := atTies(body)
	binary.BigEndian.PutUint64(at.Rest, t.Sequence)
	at.Rest[8] = t.Lane
}
