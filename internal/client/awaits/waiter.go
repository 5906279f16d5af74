package awaits

import (
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Ref is switchyard.TaskRef.
type Ref struct{ ID, Queue, Key string }

// Waiter is one task that one caller awaits. Its unexported fields belong to Table.mu.
type Waiter struct {
	Ref Ref
	// Index is for the caller.
	Index int
	// News gets the waiter when its Status has changed. It must have room for each waiter of the caller once.
	News chan<- *Waiter
	told bool // it is in News

	poll *awaitPoll // nil between two polls
	// alone is set after a shared request was refused, perhaps because of another task.
	alone, gone bool
	// missed is when the server first lacked a task from an outbox.
	missed time.Time
	status Status
}

// Status is what is known about the task of a waiter.
type Status struct {
	// Ended says that the wait is over, either with the task, which is done, or with an error.
	Ended bool
	Task  *v1.Task
	Err   error

	Progress *v1.Progress
	// Trouble is why the last poll has failed.
	Trouble error
	// Last is what LastLook has found.
	Last *v1.Task
}

// Read returns the status of a waiter that News has delivered.
func (a *Table) Read(w *Waiter) Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	w.told = false
	return w.status
}

// Peek returns the status of any waiter.
func (a *Table) Peek(w *Waiter) Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return w.status
}

func (w *Waiter) over() bool { return w.gone || w.status.Ended }

func (w *Waiter) tell() {
	if !w.told {
		w.told = true
		w.News <- w
	}
}

func (w *Waiter) fail(err error) {
	w.status.Ended = true
	w.status.Err = err
	w.tell()
}

// take notes what the server has said about the waiter's task.
func (w *Waiter) take(r *v1.AwaitTasksResponse_Result, withProgress bool) {
	s := &w.status
	switch p := r.GetTask().GetProgress(); {
	case r.GetError() != nil:
		s.Trouble = reason.FromItem(r.GetError())
	case r.GetDone():
		s.Ended = true
		s.Task = r.GetTask()
		w.tell()
	case withProgress && newer(p, s.Progress):
		last := s.Progress
		s.Progress = p
		// Workers repeat their last report.
		if last == nil || last.GetText() != p.GetText() || (last.Fraction == nil) != (p.Fraction == nil) || last.GetFraction() != p.GetFraction() {
			w.tell()
		}
	}
}

func newer(p, than *v1.Progress) bool {
	return p != nil && (than == nil || p.GetUpdatedAt().AsTime().After(than.GetUpdatedAt().AsTime()))
}
