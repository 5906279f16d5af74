package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The rows of dependencies and batches. Package dependrules says how they work together.

// FlagWaits marks a task that has a Wait.
const FlagWaits TaskFlags = 1 << 8

// Address is where a task of the same namespace is stored. A task never changes its partition.
type Address struct {
	Queue     string
	Partition int32
	ID        routing.TaskID
}

func (a *Address) Fields() []any { return []any{&a.Queue, &a.Partition, &a.ID} }

// String names the task for users.
func (a *Address) String() string { return fmt.Sprintf("task %s of queue %q", a.ID, a.Queue) }

// Wait is what a dependent still waits for. It lasts as long as its task.
type Wait struct {
	Seq uint64
	// Token distinguishes this task from others with its id, and from failed adds of it.
	Token          uint64
	Rank           int64 // prevents cycles; see package dependrules
	IgnoreFailures bool
	Open           int64 // parents that have not ended, apart from members
	// Size is negative while a batch is open. Joined counts its members, and Done those of them that have ended.
	Batch              bool
	Size, Joined, Done int64
	// Dead is the last parent that has died, unless it has ended since.
	Dead Address
}

func (w *Wait) Fields() []any {
	return []any{&w.Seq, &w.Token, &w.Rank, &w.IgnoreFailures, &w.Open, &w.Batch, &w.Size, &w.Joined, &w.Done, &w.Dead}
}

// The space waits has two kinds of rows, each in a range of its own.
const (
	kindWait = iota
	kindEdge
)

func waitsKey(uid uint64, kind byte, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uid), kind), seq)
}

func (w *Wait) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceWaits, waitsKey(uid, kindWait, w.Seq)
}

// Left returns how many tasks have yet to end, or -1 if that is not known yet.
func (w *Wait) Left() int64 {
	// An open batch can get more members, so it is not finished even if all that have joined are.
	if w.Size < 0 {
		return -1
	}
	// Nothing limits the size, and the sum must not overflow.
	return w.Open + min(w.Size-w.Done, SeqEnd)
}

// Edge leads from a dependent to a parent.
type Edge struct {
	Seq    uint64
	Token  uint64
	Parent Address
	// Joins is above 0 for a member of a batch. It counts the member's adds that are not known to have failed.
	Joins int64
	// Done marks a member that has ended. Its edge stays, or a late repetition of its add would take a second place.
	Done bool
}

func (e *Edge) Fields() []any { return []any{&e.Seq, &e.Token, &e.Parent, &e.Joins, &e.Done} }

// Key implements Row. It leaves out the parent's partition, since a repeated add may go to another one.
func (e *Edge) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceWaits, append(append(waitsKey(uid, kindEdge, e.Seq), e.Parent.ID[:]...), e.Parent.Queue...)
}

// Watch leads from a parent to a dependent.
type Watch struct {
	Seq       uint64
	ID        routing.TaskID
	Token     uint64 // of the dependent
	Dependent Address
	// Since is the lowest number of an OutcomeRow that came after the watch.
	Since uint64
}

func (w *Watch) Fields() []any { return []any{&w.Seq, &w.ID, &w.Token, &w.Dependent, &w.Since} }

func (w *Watch) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceWatches, binary.BigEndian.AppendUint64(appendSeqKey(nil, uid, w.Seq), w.Token)
}

// HasWatches reports whether anything waits for a task with a sequence number in [from, to).
func HasWatches(v View, uid, from, to uint64) (some bool, err error) {
	err = Each(v, uid, &Watch{Seq: from}, &Watch{Seq: to}, func(*Watch) bool {
		some = true
		return false
	})
	return some, err
}

// Outcome is what happened to a task.
type Outcome uint8

// The outcomes. Their numbers are on disk.
const (
	OutcomePending Outcome = iota
	OutcomeDead
	OutcomeRedriven
	OutcomeDamaged // a repair found that the record of its parents was lost
	OutcomeDeleted // with its queue, or by a repair
	// OutcomeCompleted is followed by the other endings; see Ending.Outcome.
	OutcomeCompleted
)

// OutcomeOutdated says that a task is about to be superseded, and that its heir has to take over its dependents first.
const OutcomeOutdated Outcome = 128

// OutcomeErased occurs only in a Report. It needs feature.Erasure.
const OutcomeErased Outcome = 129

// Outcome returns the outcome of a task that has ended like this.
func (e Ending) Outcome() Outcome { return OutcomeCompleted + Outcome(e) }

// Gone reports whether the task has ended for good.
func (f Outcome) Gone() bool { return f >= OutcomeDeleted && f != OutcomeOutdated }

// OutcomeRow is a change to a task that has not yet been applied to its watches and edges.
type OutcomeRow struct {
	Number  uint64 // from the partition's sequence numbers, or 0 from a repair
	Seq     uint64
	ID      routing.TaskID
	Outcome Outcome
	Next    uint64 // the token of the first watch that has not been dealt with
	// Operation is the number of the operation that removed the task. It is stored only for EndingSelected.
	Operation uint64
	// Heir is stored only for OutcomeOutdated.
	Heir routing.TaskID
}

// outcomeTail is the end of an OutcomeRow. It is a nested record so that its fields can depend on the outcome, which is read first.
type outcomeTail OutcomeRow

func (o *outcomeTail) Fields() []any {
	switch o.Outcome {
	case EndingSelected.Outcome():
		return []any{&o.Operation}
	case OutcomeOutdated:
		return []any{&o.Heir}
	}
	return nil
}

func (o *OutcomeRow) Fields() []any {
	return []any{&o.Number, &o.Seq, &o.ID, (*uint8)(&o.Outcome), &o.Next, (*outcomeTail)(o)}
}

func (o *OutcomeRow) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceOutcomes, binary.BigEndian.AppendUint64(appendSeqKey(nil, uid, o.Number), o.Seq)
}

// SeqEnd is the end of a scan over all sequence numbers.
const SeqEnd = seqLimit

// Dependencies is the summary of these rows that an owner loads.
type Dependencies struct {
	Watches  map[uint64]int // how many each task has, by its sequence number
	Outcomes bool
}

func readDependencies(v View, uid uint64) (l Dependencies, err error) {
	err = Each(v, uid, &Watch{}, &Watch{Seq: SeqEnd}, func(w *Watch) bool {
		if l.Watches == nil {
			l.Watches = map[uint64]int{}
		}
		// Counts are enough to tell whose end needs an outcome. The dependents themselves are read then.
		l.Watches[w.Seq]++
		return true
	})
	if err == nil {
		l.Outcomes, err = hasOutcomes(v, uid, 0)
	}
	return l, err
}

// countBlocked counts the tasks that are held Aside.
func countBlocked(v View, uid uint64, claimExpiries ClaimExpiries) (n int64, err error) {
	// Without dependents or turns, the held tasks need not be read. There may be millions that wait for their keys.
	if some, err := anyRow(v, SpaceWaits, waitsKey(uid, kindWait, 0), waitsKey(uid, kindEdge, 0)); !some && !claimExpiries.RunAgain || err != nil {
		return 0, err
	}
	err = v.Scan(SpaceHeld, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(_, value []byte) bool {
		if h := (Held{}); h.decode(value) == nil && h.Aside() {
			n++
		}
		return true
	})
	return n, err
}

func hasOutcomes(v View, uid, from uint64) (bool, error) {
	return anyRow(v, SpaceOutcomes, appendSeqKey(nil, uid, from), UIDEnd(uid))
}

// intact decodes the row that is being checked, and discards it if it does not match its key.
func (c *checker) intact(r Row, consequence string) bool {
	err := Decode(c.row.Value, r)
	// Owners compute the key from the value, so they could never delete a row in which the two disagree.
	if _, key := r.Key(c.UID); err != nil || !bytes.Equal(key, c.row.Key) {
		c.discard("the row cannot be read" + consequence)
		return false
	}
	return true
}

func (c *checker) outcome(key, _ []byte) {
	if c.intact(&OutcomeRow{}, "") {
		// Outcomes use up sequence numbers, which a rebuilt meta row must not hand out again.
		c.seqOf(key[:16], 16)
	}
}

func (c *checker) watch(_, _ []byte) {
	var w Watch
	if !c.intact(&w, "; a task that depends on it stays held until it is cancelled") {
		return
	}
	// A task that cannot be read has a finding of its own.
	if f, ok, err := FindTask(c, c.UID, w.ID); err != nil || ok && !f.Gone && f.Seq == w.Seq {
		return
	}
	// Outcomes cannot be looked up by task, so any one that is pending may be the right one.
	pending, err := hasOutcomes(c, c.UID, 1)
	if c.err = cmp.Or(c.err, err); !pending {
		// How the task ended is no longer certain. Its dependents can be redriven, but running them cannot be undone.
		c.needOutcome(&OutcomeRow{Seq: w.Seq, ID: w.ID, Outcome: OutcomeDeleted}, "is gone, but others wait for it", "count it as failed")
	}
}

func (c *checker) wait(key, _ []byte) {
	// The key of an edge is longer, because it goes on with the parent.
	if n := len(waitsKey(0, 0, 0)); len(key) <= n {
		c.intact(&Wait{}, "")
	} else if !c.intact(&Edge{}, "") {
		// Without the edge, the count would never reach 0. The check of the task's body draws the consequence.
		c.set(SpaceWaits, waitsKey(c.UID, kindWait, LastSeq(key[:n])), nil)
	}
}

// waiting checks that something is going to release a task that is held for its dependencies.
func (c *checker) waiting(id routing.TaskID) {
	f, _, err := FindTask(c, c.UID, id)
	if err == nil && f.Held.Reasons&HeldByDependency != 0 && c.get(SpaceWaits, waitsKey(c.UID, kindWait, f.Seq)) == nil {
		// Releasing the task might run it before its parents. As a dead task, it waits for a person to decide.
		c.needOutcome(&OutcomeRow{Seq: f.Seq, ID: id, Outcome: OutcomeDamaged}, "has lost its dependencies", "make it dead")
	}
}

// needOutcome leaves a remedy to the next owner, which can reach other partitions.
func (c *checker) needOutcome(o *OutcomeRow, problem, remedy string) {
	// The damage remains until an owner acts, and a second check must not report it again.
	if put := Put(c.UID, o); c.get(put.Space, put.Key) == nil {
		c.report(fmt.Sprintf("task %v %s", o.ID, problem), remedy)
		c.set(put.Space, put.Key, put.Value)
	}
}
