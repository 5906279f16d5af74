package dependrules

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Ref is a user's reference to a task. The partition in its address is unknown.
type Ref struct {
	rows.Address
	Key string
}

// Needs is the dependencies and the batch of a new task.
type Needs struct {
	After          []Ref
	Batch          *Ref
	Size           int64 // of its batch, if it is a final task; negative if open, and 0 if there is none
	IgnoreFailures bool
}

// Registration is one attempt to add a task with dependencies. The caller sends Watches and then Joins, and passes each reply to Learn. Then
// the partition stores Rows with the task, or else it sends Undo.
type Registration struct {
	Needs
	Self  Ref
	Token uint64
	Now   int64 // unix nanoseconds

	// Refusal is the first reply that rules the task out.
	Refusal *Reply
	// Failure, if set, makes the task dead from the start.
	Failure *rows.Death

	parents map[rows.Address]bool
	edges   []rows.Address // the parents, in a fixed order
	dead    rows.Address
	rank    int64 // the highest among them
	final   *Reply
}

// Waits reports whether the task is a dependent, and not only a member.
func (n *Needs) Waits() bool { return len(n.After) > 0 || n.Size != 0 }

// Watches returns the notes to the tasks in After.
func (l *Registration) Watches() (notes []Note) {
	for _, p := range l.After {
		notes = append(notes, Note{Verb: Watch, To: p.Address, ToKey: p.Key, From: l.Self.Address, Token: l.Token, IgnoreFailures: l.IgnoreFailures})
	}
	return notes
}

// Joins returns the note to the final task, if there is one. It needs the ranks of all parents.
func (l *Registration) Joins() []Note {
	if l.Batch == nil || l.Refusal != nil {
		return nil
	}
	return []Note{{Verb: Join, To: l.Batch.Address, ToKey: l.Batch.Key, From: l.Self.Address, Rank: l.rank, Key: l.Self.Key}}
}

// Learn records the reply to a note.
func (l *Registration) Learn(verb Verb, r Reply) {
	switch {
	case r.Verdict != Accepted:
		l.Refusal = cmp.Or(l.Refusal, &r)
	case verb == Join:
		l.final = &r
	case r.Outcome == rows.OutcomeCompleted, l.parents[r.Task]: // Merged adds give one task several ids.
	default:
		// A parent that is gone comes first: with one that is dead, the task would come back.
		if r.Outcome != rows.OutcomePending && !l.IgnoreFailures && (l.Failure == nil || r.Outcome.Gone()) {
			l.Failure = failure(r.Task, r.Outcome)
		}
		if r.Outcome.Gone() {
			return
		}
		if r.Outcome == rows.OutcomeDead {
			if l.IgnoreFailures {
				return
			}
			l.dead = r.Task
		}
		if l.parents == nil {
			l.parents = map[rows.Address]bool{}
		}
		l.parents[r.Task], l.edges, l.rank = true, append(l.edges, r.Task), max(l.rank, r.Rank)
	}
}

// Held reports whether the task has anything to wait for.
func (l *Registration) Held() bool { return len(l.edges) > 0 || l.Size != 0 }

// rankRoom limits the chain of batches that wait for each other inside another batch.
const rankRoom = 10_000

func (l *Registration) ownRank() int64 {
	switch {
	case l.Size == 0:
		return l.rank
	case l.final == nil:
		return max(l.Now, l.rank+100*rankRoom)
	}
	// A batch within a batch stays close below it, so that its members can wait for the same earlier batches.
	return min(max(l.rank+1, l.final.Rank-rankRoom), l.final.Rank-1)
}

// Rows returns the rows to store with the task.
func (l *Registration) Rows(seq uint64) (out []rows.Row) {
	if l.Waits() {
		out = append(out, &rows.Wait{
			Seq: seq, Token: l.Token, Rank: l.ownRank(), IgnoreFailures: l.IgnoreFailures,
			Open: int64(len(l.edges)), Batch: l.Size != 0, Size: l.Size, Dead: l.dead,
		})
	}
	for _, p := range l.edges {
		out = append(out, &rows.Edge{Seq: seq, Token: l.Token, Parent: p})
	}
	if l.final != nil {
		out = append(out, &rows.Watch{Seq: seq, ID: l.Self.ID, Token: l.final.Token, Dependent: l.final.Task})
	}
	return out
}

// Undo returns the notes that revert the attempt's changes to other tasks.
func (l *Registration) Undo() (notes []Note) {
	for _, p := range l.edges {
		notes = append(notes, Note{Verb: Unwatch, To: p, Token: l.Token})
	}
	if l.final != nil {
		notes = append(notes, Note{Verb: Leave, To: l.final.Task, From: l.Self.Address, Token: l.final.Token})
	}
	return notes
}
