// Package steps lets a handler record its work in named steps, and sleep or wait without holding a worker. After a crash or a wait
// the handler starts from the top, and finished steps return their stored values.
//
// All functions take the context of a handler, and can be called from several goroutines. Return every error that they give you,
// unless it is a *Failed that you want to deal with: a wait is an error too, ErrSuspended. Any error but a *Failed ends the run, and
// whatever the handler returns afterwards is ignored.
//
// Waits in several goroutines run together, and the task is suspended once all of them wait. A call whose context the handler cancels
// returns context.Canceled, and is abandoned: no replay starts it again. The deadline of a context does not limit a wait.
//
// Calls return in the same order on every run. But Go does not promise that goroutines then reach a channel in that order, and a select
// picks at random. So use First to race waits, or record the winner in a step.
//
// docs/guides/steps.md has the rules and the limits.
package steps
