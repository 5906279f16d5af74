package rows

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What feature.ParallelWaits and feature.Messages add to the rows of a journal.

const (
	// FlagParallel marks a task whose journal only workers of api.JournalParallel understand.
	FlagParallel TaskFlags = 1 << (14 + iota)
	// FlagInherit marks a task whose children get its priority and its fairness key.
	FlagInherit
)

// recordPointer is a pointer to a T that is a Record.
type recordPointer[T any] interface {
	*T
	Record
}

// listIn returns the records in an extension, as far as they can be read.
func listIn[T any, P recordPointer[T]](e Extensions, tag Tag) []T {
	value, _ := e.Get(tag)
	var list []T
	for r := (Reader{Rest: value}); len(r.Rest) > 0; {
		var record T
		r.fields(P(&record).Fields())
		if r.Bad {
			break
		}
		list = append(list, record)
	}
	return list
}

func withList[T any, P recordPointer[T]](e Extensions, tag Tag, list []T) Extensions {
	var value []byte
	for i := range list {
		value = appendFields(value, P(&list[i]).Fields())
	}
	return e.With(tag, value)
}

// recordIn returns the only record in an extension, or the zero value.
func recordIn[T any, P recordPointer[T]](e Extensions, tag Tag) (record T) {
	if list := listIn[T, P](e, tag); len(list) > 0 {
		return list[0]
	}
	return record
}

// RunState is the rest of the head of a journal.
type RunState struct {
	// Order is the highest Replay.Order.
	Order int32
	// First is the number of the first entry since the task has last continued. Only signals and messages are below it.
	First uint64
	// WaitsListed says that Journal.Waits has every open wait. Workers of the first version can leave one behind.
	WaitsListed bool
	// SuspendedBy and ContinuedBy are the nonces of the last leases that did so.
	SuspendedBy, ContinuedBy uint64
	// Linger is in nanoseconds; see v1.Journal.
	Linger int64
	// FailedAt is the name of the step that has failed last, unless it has succeeded since. Unrecorded says that its function had
	// returned a value that could not be stored.
	FailedAt   string
	Unrecorded bool
	// Warned says that a worker was told that the journal is near a limit.
	Warned bool
	// Sent counts the messages.
	Sent int64
	// LogRuns counts the starts of the handler that have written to the log, the last one under the lease LogNonce.
	LogRuns  int32
	LogNonce uint64
}

func (s *RunState) Fields() []any {
	return []any{&s.Order, &s.First, &s.WaitsListed, &s.SuspendedBy, &s.ContinuedBy, &s.Linger, &s.FailedAt, &s.Unrecorded, &s.Warned,
		&s.Sent, &s.LogRuns, &s.LogNonce}
}

// OpenWait is an entry that is StepWaiting, other than a child or a message.
type OpenWait struct {
	Number uint64
	Type   StepType
	// Deadline overrules that of the entry.
	Deadline int64
}

func (w *OpenWait) Fields() []any { return []any{&w.Number, (*uint8)(&w.Type), &w.Deadline} }

// UnreadMessage is an entry of the type StepMessage.
type UnreadMessage struct {
	Number   uint64
	NameHash int32
	Size     int64
}

func (m *UnreadMessage) Fields() []any { return []any{&m.Number, &m.NameHash, &m.Size} }

// State returns the rest of the head.
func (j *Journal) State() RunState { return recordIn[RunState](j.Extensions, journalTagRun) }

// Waits returns the open waits by their deadlines. The head lists them, like the messages, because a scan for either would have to skip
// all those that were deleted.
func (j *Journal) Waits() []OpenWait { return listIn[OpenWait](j.Extensions, journalTagWaits) }

// Unread returns the messages, the oldest first.
func (j *Journal) Unread() []UnreadMessage {
	return listIn[UnreadMessage](j.Extensions, journalTagUnread)
}

// Extend sets what State, Waits and Unread return.
func (j *Journal) Extend(state RunState, waits []OpenWait, unread []UnreadMessage) {
	j.Extensions = withList(j.Extensions, journalTagRun, []RunState{state})
	j.Extensions = withList(j.Extensions, journalTagWaits, waits)
	j.Extensions = withList(j.Extensions, journalTagUnread, unread)
}

// Replay is what lets a later run of the handler see an entry as the first run did.
type Replay struct {
	// Order, Digest and Failures are as in v1.Step.
	Order    int32
	Digest   string
	Failures int32
	// Message is the number of the message that the wait has consumed.
	Message uint64
	// Elapsed is how long the handler had waited before it abandoned the step, in nanoseconds.
	Elapsed int64
}

func (r *Replay) Fields() []any {
	return []any{&r.Order, &r.Digest, &r.Failures, &r.Message, &r.Elapsed}
}

// Replay returns the rest of an entry.
func (s *Step) Replay() Replay { return recordIn[Replay](s.Extensions, stepTagReplay) }

// SetReplay changes it.
func (s *Step) SetReplay(r Replay) { s.Extensions = withList(s.Extensions, stepTagReplay, []Replay{r}) }

// LogOrigin says which call of a function has written a line; see v1.LogLine.
type LogOrigin struct{ Run, StepAttempt int32 }

func (o *LogOrigin) Fields() []any { return []any{&o.Run, &o.StepAttempt} }

// Origins returns one for each line, or none.
func (c *LogChunk) Origins() []LogOrigin { return listIn[LogOrigin](c.Extensions, logTagOrigins) }

// SetOrigins changes them.
func (c *LogChunk) SetOrigins(all []LogOrigin) {
	c.Extensions = withList(c.Extensions, logTagOrigins, all)
}

// SentMessage recognises a message that is sent again. Hash is that of its name and ID.
type SentMessage struct {
	Seq  uint64
	Hash string
}

func (m *SentMessage) Fields() []any { return []any{&m.Seq, &m.Hash} }

func (m *SentMessage) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, append(journalKey(uid, m.Seq, partSent), m.Hash...)
}

// SentSlot is an element of a ring buffer, which says when to forget a SentMessage.
type SentSlot struct {
	SentMessage
	Slot int64
}

func (s *SentSlot) Fields() []any { return []any{&s.Seq, &s.Hash, &s.Slot} }

func (s *SentSlot) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, binary.BigEndian.AppendUint32(journalKey(uid, s.Seq, partSentSlots), uint32(s.Slot))
}

// RestartsAttempts reports whether a step has failed for good under the lease.
func (l *Lease) RestartsAttempts() bool {
	_, ok := l.Extensions.Get(tagRestart)
	return ok
}

// SetRestartsAttempts records that.
func (l *Lease) SetRestartsAttempts() { l.Extensions = l.Extensions.With(tagRestart, []byte{}) }

// MessageNameHash returns UnreadMessage.NameHash.
func MessageNameHash(name string) int32 { return int32(crc32.ChecksumIEEE([]byte(name))) }

// AsUnread returns how the head lists a message.
func (s *Step) AsUnread() UnreadMessage {
	return UnreadMessage{s.Number, MessageNameHash(s.Name), s.Size()}
}
