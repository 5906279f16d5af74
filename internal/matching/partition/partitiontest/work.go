package partitiontest

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// Kind is a kind of work.
type Kind uint8

const (
	Write   Kind = iota // What is a *partition.Batch
	Read                // What is a partition.Read
	Message             // What is a request for a neighbour, or the event that answers it
)

// Work is something that a partition has begun and whose end it waits for. Exactly one of End and Fail
// ends it; work that is forgotten never ends, like that of a disk that hangs.
type Work struct {
	Kind Kind
	From *Runner
	What any

	end  func(err error)
	look func() partition.Event // for a read: carries it out, unless that has been done
	over bool
	err  error
}

// End lets the work succeed. A write succeeds only once all earlier ones of its partition are over, and if the store
// does not refuse it.
func (w *Work) End() { w.finish(nil) }

// Fail lets the work fail. Nothing of a write gets into the store; a test in which it arrives though its outcome is
// lost calls Arrive before.
func (w *Work) Fail(err error) { w.finish(err) }

func (w *Work) finish(err error) {
	if w.over {
		panic("partitiontest: work ended twice")
	}
	w.over, w.err = true, err
	w.end(err)
}

// Arrive has a write reach the store, whose answer is still on its way.
func (w *Work) Arrive() error { return w.From.Queue.Store.Write(w.What.(*partition.Batch).Args) }

// Look carries a read out on the rows of this moment, and returns what End will hand over. Without it, End does both.
func (w *Work) Look() partition.Event { return w.look() }
