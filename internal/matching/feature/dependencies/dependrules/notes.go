package dependrules

import (
	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Verb says what a note does to its task.
type Verb uint8

// The verbs. Their numbers are on disk. All but Leave can be repeated safely.
const (
	Watch    Verb = iota + 1 // From is going to wait for the task
	Unwatch                  // it no longer does
	Join                     // From is going to be a member of the task's batch
	Leave                    // the add that joined did not store its task
	Close                    // the task's batch gets its size
	Report                   // From, a parent of the task, has died, come back or ended; without an outcome, it only asks whether the task waits
	Find                     // nothing; it asks whether the partition knows the id, and is never mixed with other verbs
	Redirect                 // From, a parent of the task, is superseded, and Heir has taken over the watch
)

// Note is what one task tells another.
type Note struct {
	Verb     Verb
	To, From rows.Address
	Token    uint64       // of the dependent, for all but Join and Close
	Outcome  rows.Outcome // for Report
	Size     int64        // for Close
	// IgnoreFailures is set for Watch if a dead task needs no watch.
	IgnoreFailures bool
	// Rank and Key are those of the member, for Join.
	Rank int64
	Key  string
	// Heir is sent only with Redirect. It is in the partition of From.
	Heir routing.TaskID
	// ToKey is not sent. It helps to find the task while its partition is unknown.
	ToKey string
}

func (n *Note) Fields() []any {
	return []any{(*uint8)(&n.Verb), &n.To, &n.From, &n.Token, (*uint8)(&n.Outcome), &n.Size, &n.IgnoreFailures, &n.Rank, &n.Key, (*noteTail)(n)}
}

// noteTail is the end of a Note, whose fields depend on the verb.
type noteTail Note

func (n *noteTail) Fields() []any {
	if n.Verb != Redirect {
		return nil
	}
	return []any{&n.Heir}
}

// FromParent reports whether the note is for a dependent, which may still be being added.
func (n *Note) FromParent() bool { return n.Verb == Report || n.Verb == Redirect }

// watched returns the task that has the watch, for a note from a parent.
func (n *Note) watched() rows.Address {
	parent := n.From
	if n.Verb == Redirect {
		parent.ID = n.Heir
	}
	return parent
}

// Verdict says whether a note was accepted.
type Verdict uint8

// The verdicts.
const (
	Unknown   Verdict = iota // there is no such task
	Accepted                 // the note has taken effect, or needs none
	NoBatch                  // the task is not the final task of a batch
	Over                     // the final task has ended
	Full                     // the batch has Reply.Size members, which is all of them
	TooSmall                 // the size in the note is below the Reply.Size members that have joined
	TooLarge                 // it is above Reply.Size, with which the batch was closed
	Cycle                    // the member might wait for its own final task
	SameGroup                // the member would stand behind its final task
	Crowded                  // the partition has too many watches
)

// Reply answers Watch, Join, Close and Find.
type Reply struct {
	Verdict Verdict
	// Task has a different id from the note if its add was merged.
	Task    rows.Address
	Outcome rows.Outcome
	Token   uint64
	Rank    int64
	Size    int64
}

func (r *Reply) Fields() []any {
	return []any{(*uint8)(&r.Verdict), &r.Task, (*uint8)(&r.Outcome), &r.Token, &r.Rank, &r.Size}
}

// SetAge says when the task of a reply was added, and whether its outcome lasts; see rows.Found.Lasts. It needs feature.Results,
// and is for an ended task and for Find, which have no other use for Rank and Size.
func (r *Reply) SetAge(addedAt int64, lasts bool) {
	if r.Rank = -addedAt; lasts {
		r.Size = 1
	}
}

// Age returns what SetAge has set, or zeros. True ranks are not negative.
func (r *Reply) Age() (addedAt int64, lasts bool) { return max(-r.Rank, 0), r.Rank < 0 && r.Size != 0 }

// Ended returns the reply for a task that has ended.
func Ended(verb Verb, task rows.Address, how rows.Ending) Reply {
	// An earlier try of this Close may have released the final task.
	if verb == Watch || verb == Close && how == rows.EndingNone {
		return Reply{Verdict: Accepted, Task: task, Outcome: how.Outcome()}
	}
	return Reply{Verdict: Over, Task: task, Outcome: how.Outcome()}
}

// failure returns the death of a task whose parent has failed. Release 1c08e9f6 parses the error, so it must not change.
func failure(parent rows.Address, outcome rows.Outcome) *rows.Death {
	what := "was removed"
	switch outcome {
	case rows.OutcomeDead:
		what = "is dead"
	case rows.OutcomeDeleted:
		what = "was deleted"
	case rows.EndingCancelled.Outcome(), rows.EndingPurged.Outcome(), rows.EndingSelected.Outcome():
		what = "was cancelled"
	case rows.EndingExpired.Outcome():
		what = "has expired"
	case rows.EndingMoved.Outcome():
		what = "was moved to another queue"
	}
	return &rows.Death{
		Error: api.DependencyFailed + ": " + parent.String() + " " + what,
		Cause: rows.Cause{Kind: rows.CauseDependency, ParentQueue: parent.Queue, ParentID: parent.ID},
	}
}
