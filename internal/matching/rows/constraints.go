package rows

import (
	"encoding/binary"
	"math/bits"
)

// MaxKey is the maximum length of a task's key in bytes. Rows store the length in one byte.
const MaxKey = 255

// Constraints are what connects a task with other tasks. The lease repeats them, so that ending a task reads no body. A plain
// task has none: its *Constraints is nil.
type Constraints struct {
	Key    string // at most MaxKey bytes
	Unique string
	Flags  TaskFlags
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

// TaskFlags are options of a task's constraints. Their bits are on disk.
type TaskFlags uint32

// These are set only in the stored form, where they say that the fields of their names follow.
const (
	flagReplaced TaskFlags = 1 << 0
	flagOrigin   TaskFlags = 1 << 4
	flagCaller   TaskFlags = 1 << 13
	flagAge      TaskFlags = 1 << 20 // with ContentAt
)

// The flags of a task with a unique value. Programs that do not know one keep it and ignore it.
const (
	// FlagLatest says that the last add asked for the newest content to win.
	FlagLatest TaskFlags = 1 << (1 + iota)
	// FlagFirst says that the add would have been merged into any live task.
	FlagFirst
	// FlagOutdated is set only in a lease. Newer content waits for the attempt to end.
	FlagOutdated
)

// GetKey returns the key, or "" for a plain task.
func (t *Constraints) GetKey() string {
	if t == nil {
		return ""
	}
	return t.Key
}

// GetUnique returns the unique value, or "" for a plain task.
func (t *Constraints) GetUnique() string {
	if t == nil {
		return ""
	}
	return t.Unique
}

// GetSequence returns the task's number within its key, or 0 if it has no key.
func (t *Constraints) GetSequence() uint64 {
	if t == nil {
		return 0
	}
	return t.Sequence
}

// Has reports whether any of the flags is set.
func (t *Constraints) Has(f TaskFlags) bool { return t != nil && t.Flags&f != 0 }

// Append appends the stored form of t.
func (t *Constraints) Append(b []byte) []byte {
	// These have fixed places, for NumberBody and BodyKey.
	b = binary.BigEndian.AppendUint64(b, t.Sequence)
	b = append(append(b, t.Lane, byte(len(t.Key))), t.Key...)
	b = appendString(b, t.Unique)
	flags := t.Flags
	if t.Replaced != 0 {
		flags |= flagReplaced
	}
	if t.Origin != 0 {
		flags |= flagOrigin
	}
	if t.Caller != "" {
		flags |= flagCaller
	}
	if t.Age != 0 || t.ContentAt != 0 {
		flags |= flagAge
	}
	b = binary.AppendUvarint(b, uint64(flags))
	if t.Replaced != 0 {
		b = binary.AppendUvarint(b, t.Replaced)
	}
	if t.Origin != 0 {
		b = binary.AppendUvarint(b, uint64(t.Origin))
	}
	if t.Caller != "" {
		b = appendString(b, t.Caller)
	}
	if flags&flagAge != 0 {
		b = binary.AppendVarint(b, t.Age)
		b = binary.AppendVarint(b, t.ContentAt)
	}
	return b
}

func readConstraints(r *Reader) *Constraints {
	// The lane is used as an index, so a damaged byte must not leave the range.
	t := &Constraints{Sequence: r.U64(), Lane: min(r.Byte(), MaxPriority)}
	t.Key = string(r.Bytes(int(r.Byte())))
	t.Unique = r.str()
	t.Flags = TaskFlags(r.uvarint())
	if t.Has(flagReplaced) {
		t.Flags, t.Replaced = t.Flags&^flagReplaced, r.uvarint()
	}
	if t.Has(flagOrigin) {
		t.Flags, t.Origin = t.Flags&^flagOrigin, int64(r.uvarint())
	}
	if t.Has(flagCaller) {
		t.Flags = t.Flags &^ flagCaller
		t.Caller = r.str()
	}
	if t.Has(flagAge) {
		t.Flags &^= flagAge
		t.Age = r.varint()
		t.ContentAt = r.varint()
	}
	return t
}

// skipConstraints is readConstraints without allocating. It returns only the key.
func skipConstraints(r *Reader) (key []byte) {
	r.Bytes(8 + 1) // sequence number and lane
	key = r.Bytes(int(r.Byte()))
	r.strBytes() // unique value
	flags := TaskFlags(r.uvarint())
	for range bits.OnesCount32(uint32(flags & (flagReplaced | flagOrigin))) {
		r.uvarint()
	}
	if flags&flagCaller != 0 {
		r.strBytes()
	}
	if flags&flagAge != 0 {
		r.varint()
		r.varint()
	}
	return key
}

// atConstraints returns a reader at the constraints of a body, and whether it has some.
func atConstraints(body []byte) (r Reader, constrained bool) {
	// Plain tasks pay one comparison and no bytes.
	if body[0] < formatV3 {
		return r, false
	}
	r.Rest = body
	// The constraints follow the priority, the weight and the fairness key, so they can be reached without decoding the rest.
	r.Bytes(shareAt(body) + 5)
	r.Bytes(int(r.Byte()))
	_, constrained = r.beforeConstraints(body[0])
	return r, constrained
}

// BodyConstraints reads the constraints of a stored body. It returns nil for a plain task.
func BodyConstraints(body []byte) *Constraints {
	r, constrained := atConstraints(body)
	if !constrained {
		return nil
	}
	return readConstraints(&r)
}

// BodyHasFlag is BodyConstraints(body).Has(f) without allocating.
func BodyHasFlag(body []byte, f TaskFlags) bool {
	r, constrained := atConstraints(body)
	if !constrained {
		return false
	}
	r.Bytes(8 + 1)
	r.Bytes(int(r.Byte())) // key
	r.strBytes()           // unique value
	return TaskFlags(r.uvarint())&f != 0
}

// BodyKey reads the key of a stored body, if it has one. The result aliases body.
func BodyKey(body []byte) []byte {
	r, constrained := atConstraints(body)
	if !constrained {
		return nil
	}
	r.Bytes(8 + 1)
	return r.Bytes(int(r.Byte()))
}

// NumberBody copies the sequence number and the lane of t into a body that has constraints.
func NumberBody(body []byte, t *Constraints) {
	at, _ := atConstraints(body)
	binary.BigEndian.PutUint64(at.Rest, t.Sequence)
	at.Rest[8] = t.Lane
}
