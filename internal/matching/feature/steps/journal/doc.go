// Package journal has the rules for steps, signals, children and logs. It writes nothing and reads no clock: a Run reads a task's rows from a view, and
// collects a rows.JournalEdit. Package steps makes sure that one Run at a time edits a journal, and the partition carries out the edit
// unless the task has changed meanwhile.
//
// # Waits
//
// A wait is an entry like any other, and the head lists the open ones. Steps are numbered as they end, and a handler sees them in that
// order. A worker whose handler has seen them all and is idle flags its lease, and releasing a flagged lease suspends the task: it is held,
// with a timer at the first deadline. Whatever ends a wait also clears the flag or resumes the task, in the same write. So no signal can fall
// between the check and the suspension, and a resumed handler finds the outcome of its wait in its poll.
//
// A worker of the first version has one wait at a time, and recording that flags its lease.
//
// # Signals
//
// A signal is an entry that any wait for its name can receive. spent.go says which ones outlast a continuation. An answer is a
// signal for one wait alone.
//
// # Messages
//
// An unread message is an entry. The wait that consumes it takes over its value, and gives it back if it is abandoned or discarded.
// A finish that finds none makes the task refuse further ones in the same write, so none can come between it and the completion.
//
// # Children
//
// They enter the outbox in the write of their step, and carry the address of their entry. The write in which a gathered child dies or
// ends posts a report. Reports can arrive twice. Only that of a death can be overruled, because the child can be redriven.
//
// # Failures
//
// A step that has failed for good stays so once the handler has gone on to another, since that may have undone earlier work.
// A redrive reopens the other failures.
package journal
