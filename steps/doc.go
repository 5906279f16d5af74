// Package steps lets a handler record its work in named steps, and sleep or wait without holding a worker. After a crash or a wait
// the handler starts from the top, and finished steps return their stored values.
//
// All functions take the context of a handler, and can be called from several goroutines. Return every error that they give you,
// unless it is a *Failed that you want to deal with: a wait is an error too, ErrSuspended. Any error but a *Failed ends the run, and
// whatever the handler returns afterwards is ignored.
//
// docs/guides/steps.md has the rules and the limits.
package steps
