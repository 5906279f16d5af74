package rows

import (
	"bytes"
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What ties a task to the failure handler of its death. All of it needs feature.HandledFailures, and package handlerrules has the
// rules. The rows are in the space journals:
//
//	uid 8 seq handler   Withdrawal
//	uid 9 seq           the body of a cancelled task that may still be running, for its failure handler
const (
	journalWithdrawals = 8 + iota
	journalCancelled
)

const (
	// FlagIsHandler marks a failure handler.
	FlagIsHandler TaskFlags = 1 << (16 + iota)
	// FlagOnCancel says that the task's failure handler is added on cancellation too.
	FlagOnCancel
	// FlagWithdrawn is set only in the lease of a failure handler whose task has been redriven.
	FlagWithdrawn
	// FlagOwesHandler is set only in the space stopping. The failure handler is added when that row is deleted.
	FlagOwesHandler
)

// HeldByHandler holds a redriven task for as long as it has a Withdrawal.
const HeldByHandler HoldReasons = 1 << 6

// HeldByStartedHandler goes with it once that is Started. Cancelling the task then adds no second handler.
const HeldByStartedHandler HoldReasons = 1 << 7

// CauseCancelled occurs only in a Failure.
const CauseCancelled CauseKind = 16

// The tags of two fields of v1.FailureHandler: their numbers and wire types. This package does without protobuf.
const (
	wireBytes       = 2
	handlerQueue    = 2<<3 | wireBytes
	handlerOnCancel = 7 << 3
)

// handlerField returns a reader at the value of a field of a v1.FailureHandler. It reads zeros if the field is absent.
func handlerField(handler []byte, wanted uint64) *Reader {
	r := &Reader{Rest: handler}
	for tag := r.uvarint(); tag != wanted && !r.Bad; tag = r.uvarint() {
		if tag&7 == wireBytes {
			r.strBytes()
		} else {
			r.uvarint()
		}
	}
	return r
}

// handlerFlags returns the flags of a task with a failure handler, which may be nil.
func handlerFlags(handler []byte) TaskFlags {
	if handler == nil {
		return 0
	}
	if handlerField(handler, handlerOnCancel).uvarint() != 0 {
		return FlagHandled | FlagOnCancel
	}
	return FlagHandled
}

// HandlerLink leads to the failure handler of one death.
type HandlerLink struct {
	ID routing.TaskID
	// Queue is where the handler is added. A dead row lacks it, because only the body knows. Lookups fill it in.
	Queue string
	// The handler starts out as the message Number in the outbox of the partition where the task has died.
	SourceQueue     string
	SourcePartition int32
	Number          uint64
}

func (l *HandlerLink) Fields() []any {
	return []any{&l.ID, &l.Queue, &l.SourceQueue, &l.SourcePartition, &l.Number}
}

// Source returns the partition where the task has died.
func (l *HandlerLink) Source(namespace string) routing.Partition {
	return routing.Root(namespace, l.SourceQueue).Sibling(l.SourcePartition)
}

// Unsent reports whether the handler is still in one of the streams of its source.
func (l *HandlerLink) Unsent(v View, uid uint64, streams []StoredStream) (bool, error) {
	for _, stream := range streams {
		if !stream.Tasks {
			continue
		}
		row, ok, err := v.Get(SpaceOutbox, stream.messageKey(uid, l.Number))
		if err != nil {
			return false, err
		}
		if ok {
			m, err := DecodeMessage(l.Number, row)
			return m.ID == l.ID, err
		}
	}
	return false, nil
}

func (e Extensions) handlerLink() *HandlerLink {
	value, ok := e.Get(tagHandlerLink)
	if !ok {
		return nil
	}
	l := &HandlerLink{}
	if Decode(value, l) != nil {
		return nil
	}
	return l
}

// completeLink adds the queue to the link in the task's dead row. The death of a dead letter adds no handler, so it has none.
func (t *Body) completeLink(stored *HandlerLink) *HandlerLink {
	if stored == nil || t.IsLetter() {
		return nil
	}
	queue := handlerField(t.Handler(), handlerQueue).str()
	l := *stored
	l.Queue = cmp.Or(l.Queue, queue, l.SourceQueue)
	return &l
}

// HandlerLink returns the link of a dead task or a dead letter, or nil.
func (f *Found) HandlerLink() *HandlerLink {
	return cmp.Or(f.Body.Extensions.handlerLink(), f.Body.completeLink(f.Cause.Handler))
}

// Withdrawal is a failure handler that has yet to be withdrawn, or to finish.
type Withdrawal struct {
	// Seq is the task that has come back. It is 0 if that is in another partition, and the handler in this one's outbox.
	Seq     uint64
	Handler HandlerLink
	Since   int64 // on the partition's clock
	// Started says that the handler was seen to have started. If the task is removed, the handler is no longer withdrawn.
	Started bool
}

func (w *Withdrawal) Fields() []any { return []any{&w.Seq, &w.Handler, &w.Since, &w.Started} }

func (w *Withdrawal) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, append(waitsKey(uid, journalWithdrawals, w.Seq), w.Handler.ID[:]...)
}

// EachWithdrawal calls fn for the withdrawals from one on, until it returns false.
func EachWithdrawal(v View, uid uint64, from *Withdrawal, fn func(*Withdrawal) bool) error {
	return Each(v, uid, from, &Withdrawal{Seq: SeqEnd}, fn)
}

// WithdrawalsOf returns those of one task. It has several if it has died again while it was held.
func WithdrawalsOf(v View, uid, seq uint64) (all []*Withdrawal, err error) {
	err = Each(v, uid, &Withdrawal{Seq: seq}, &Withdrawal{Seq: seq + 1}, func(w *Withdrawal) bool {
		all = append(all, w)
		return true
	})
	return all, err
}

func hasWithdrawals(v View, uid uint64) (bool, error) {
	return anyRow(v, SpaceJournals, waitsKey(uid, journalWithdrawals, 0), waitsKey(uid, journalWithdrawals, SeqEnd))
}

// KeepCancelled keeps the body of a cancelled task for PutCancellation. The batch must not have changed that body.
func (b *Batch) KeepCancelled(from Location, uid, seq uint64) {
	v := b.beginMove(from, SpaceJournals, uid, seq)
	b.Args = append(b.Args, waitsKey(uid, journalCancelled, seq)...)
	b.EndValue(v)
}

// PutCancellation is PutFailure for a body that KeepCancelled has kept, and deletes that.
func (b *Batch) PutCancellation(uid uint64, l OutboxStream, number, seq uint64, f Failure) {
	key := waitsKey(uid, journalCancelled, seq)
	b.attachFailure(SpaceJournals, key, l.messageKey(uid, number), f)
	b.Change(Change{SpaceJournals, key, nil})
}

// handlerRow checks a row of the space journals if it is one of this file, and reports whether it is.
func (c *checker) handlerRow(key []byte) bool {
	switch {
	case len(key) > 8 && key[8] == journalWithdrawals:
		c.intact(&Withdrawal{}, "; a failure handler may run although its task was redriven")
	case len(key) > 8 && key[8] == journalCancelled:
		if c.get(SpaceStopping, c.seqKey(c.seqOf(key, 17))) == nil {
			c.discard("the row leads to no task; the failure handler of a cancelled task is not added")
		}
	default:
		return false
	}
	return true
}

// withdrawing checks that a task that is held for its failure handler is going to be released.
func (c *checker) withdrawing(seq uint64, h *Held) {
	if h.Reasons&HeldByHandler == 0 {
		return
	}
	found := false
	from, to := waitsKey(c.UID, journalWithdrawals, seq), waitsKey(c.UID, journalWithdrawals, seq+1)
	err := c.view.Scan(SpaceJournals, from, to, false, func(key, value []byte) bool {
		w := &Withdrawal{}
		found = Decode(value, w) == nil && bytes.Equal(key, Delete(c.UID, w).Key)
		return !found
	})
	c.err = cmp.Or(c.err, err)
	if err == nil && !found {
		c.report("the task waits for a failure handler that is not recorded", "let it run without waiting")
		c.put(&Withdrawal{Seq: seq}) // Its link leads to no handler.
	}
}
