// Package handlerrules has the rules that keep a redrive or a purge from contradicting what was done about a failure. It only reads the
// views that it is given. Package failurehandlers does the I/O.
//
// # Withdrawing a failure handler
//
// A death chooses the ID of its handler, and stores a rows.HandlerLink with its cause, which follows the task to other queues. The
// write that brings the task back, by whatever way, holds it and stores a rows.Withdrawal. A background job of its partition looks
// for the handler, first in the outbox and then in its queue, which is the direction in which it travels. The job has it cancelled
// unless it has started, and releases the task once it is gone. Nothing else is stored, and each step can be repeated. The job asks
// again instead of being told, so no task waits for a message from a queue that was deleted.
//
// # Skipping handled failures
//
// A redrive asks for a Verdict on each task that has a handler or a caller. If it is to skip handled failures, it first postpones
// the handler, which therefore cannot start between the verdict and its withdrawal. If the redrive then fails, the handler is only late.
package handlerrules
