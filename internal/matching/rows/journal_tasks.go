package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What journals add to the other rows of a task, and the messages between callers and their children.

// BodyHasSteps reports whether a body, which may be damaged, has FlagSteps.
func BodyHasSteps(body []byte) bool {
	var b Body
	return b.Decode(body) == nil && b.Constraints.Has(FlagSteps)
}

// With returns a copy of t, which may be nil, with further flags.
func (t *Constraints) With(flags TaskFlags) *Constraints {
	with := *cmp.Or(t, &Constraints{})
	with.Flags |= flags
	return &with
}

// Without returns t, which may be nil, or a copy of it that lacks some flags.
func (t *Constraints) Without(flags TaskFlags) *Constraints {
	if !t.Has(flags) {
		return t
	}
	without := *t
	without.Flags &^= flags
	return &without
}

// WaitsUntil returns the deadline of the wait for which a release suspends the task, on the partition's clock, or 0.
func (l *Lease) WaitsUntil() int64 {
	value, _ := l.Extensions.Get(tagWait)
	at, _ := binary.Varint(value)
	return at
}

// SetWait changes it.
func (l *Lease) SetWait(until int64) {
	l.Extensions = l.Extensions.With(tagWait, binary.AppendVarint(nil, until))
}

// NoteJournal records whether a task with these constraints has a journal or a log.
func (k *Kept) NoteJournal(t *Constraints) {
	if t.Has(FlagSteps | FlagLogged) {
		k.Extensions = k.Extensions.With(tagJournal, []byte{})
	}
}

// HasJournal reports what NoteJournal has recorded.
func (k *Kept) HasJournal() bool {
	_, ok := k.Extensions.Get(tagJournal)
	return ok
}

// FindLease returns the lease of a token, or nil if it is over.
func FindLease(v View, t routing.Token) (*Lease, error) {
	row, ok, err := v.Get(SpaceLeases, appendSeqKey(nil, t.UID, t.Seq))
	if err != nil || !ok {
		return nil, err
	}
	l := &Lease{}
	if err := l.decode(row); err != nil || l.Nonce != t.Nonce || l.ID != t.ID {
		return nil, err
	}
	return l, nil
}

// FindDeferred finds a task by its sequence number. It counts as Gone unless its body is deferred.
func FindDeferred(v View, uid, seq uint64) (f Found, err error) {
	f.Seq = seq
	f.Loc = deferred
	ok, err := f.fillBody(v, uid)
	f.Gone = !ok
	if ok {
		err = f.findState(v, uid)
	}
	return f, err
}

// Caller is the task that has started a child, with the child's entry in its journal.
type Caller struct {
	Address
	Key         string
	Seq, Number uint64
	Gathers     bool
}

func (c *Caller) Fields() []any { return []any{&c.Address, &c.Key, &c.Seq, &c.Number, &c.Gathers} }

// Stream returns the stream of the reports to it.
func (c *Caller) Stream() OutboxStream { return NoteStream(c.Queue, c.Partition) }

// SetCaller makes a task a child.
func (t *Body) SetCaller(c *Caller) {
	t.Constraints = t.Constraints.With(0)
	if c.Gathers {
		t.Constraints.Flags |= FlagGathered
	}
	t.Constraints.Caller = string(Encode(c))
}

// GetCaller returns nil unless the task is a child.
func (t *Constraints) GetCaller() *Caller {
	if t == nil || t.Caller == "" {
		return nil
	}
	return decodeCaller([]byte(t.Caller))
}

func decodeCaller(b []byte) *Caller {
	if c := new(Caller); Decode(b, c) == nil {
		return c
	}
	return nil
}

// ChildMessage returns a MessageChild for a v1.TaskSpec.
func ChildMessage(c *Caller, id routing.TaskID, spec []byte) Message {
	return Message{Kind: MessageChild, ID: id, Body: append(appendText(nil, Encode(c)), spec...)}
}

// Child reverses ChildMessage. Any other message has no caller, and its whole body is returned.
func (m *Message) Child() (_ *Caller, spec []byte) {
	if m.Kind != MessageChild {
		return nil, m.Body
	}
	r := Reader{Rest: m.Body}
	c := decodeCaller(r.strBytes())
	return c, r.Rest
}

// Gathered lets a partition that is being deleted tell the callers of its tasks.
type Gathered struct {
	Seq    uint64
	ID     routing.TaskID
	Caller Caller
}

func (g *Gathered) Fields() []any { return []any{&g.Seq, &g.ID, &g.Caller} }

func (g *Gathered) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, waitsKey(uid, journalGathered, g.Seq)
}

// Report tells a caller that its child has died or ended.
type Report struct {
	Caller  Caller
	Child   routing.TaskID
	Outcome Outcome
	Value   PackedValue
	// Error is that of a dead child. For OutcomeDeleted, its message completes a sentence about the child.
	Error      ErrorParts
	Extensions Extensions
}

func (r *Report) Fields() []any {
	return []any{&r.Caller, &r.Child, (*uint8)(&r.Outcome), (*string)(&r.Value), (*errorRecord)(&r.Error), &r.Extensions}
}

// Message returns the report as a MessageReport.
func (r *Report) Message() Message { return Message{Kind: MessageReport, Body: Encode(r)} }

// JournalEdit is a change to a task's journal, with what follows from it. All of it goes into one write.
type JournalEdit struct {
	// Task is as it was found. The partition sets Changed if it leaves it alone.
	Task StoredTask
	// Nonce is that of the lease under which the edit is made, if any.
	Nonce     uint64
	Changes   []Change
	DeleteAll bool
	Messages  []QueueMessage
	Bytes     int64 // by which Meta.Bytes changes

	// Flags are those that the task gains. Body is its body from now on, if that changes or the task is resumed.
	Flags TaskFlags
	Body  []byte
	// For a leased task: its attempts count anew, and its Lease.WaitsUntil changes.
	FirstAttempt bool
	WaitUntil    *int64
	// StepFailed sets Lease.RestartsAttempts.
	StepFailed bool
	// Continued says that the task has a fresh journal.
	Continued bool
	// Resume is for a suspended task, and Redrive for a dead one.
	Resume, Redrive bool

	// These are for metrics and for callers who wait.
	Steps, Signals     int
	Logged, Progressed bool
}

// QueueMessage is a message for a stream of tasks.
type QueueMessage struct {
	Queue string
	Message
}

// OpenChildren reads up to limit rows of all journals, and returns the unfinished and dead children among them. from is nil at the start,
// and next at the end.
func OpenChildren(v View, uid uint64, from []byte, limit int) (children []StepTask, next []byte, err error) {
	first := journalKey(uid, 0, partHead)
	if from == nil {
		from = first
	}
	err = v.Scan(SpaceJournals, from, journalKey(uid, SeqEnd, partHead), false, func(key, value []byte) bool {
		limit--
		if limit < 0 {
			next = bytes.Clone(key)
		} else if s := new(Step); len(key) > len(first) && key[len(first)-1] == partSteps && Decode(value, s) == nil && s.Type == StepChild && (s.State == StepWaiting || s.Dead) {
			children = append(children, s.Task)
		}
		return next == nil
	})
	return children, next, err
}
