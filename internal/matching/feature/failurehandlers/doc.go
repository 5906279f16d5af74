// Package failurehandlers withdraws the failure handlers of redriven tasks, and finds out which failures were handled. Package handlerrules
// has the rules.
//
//	locate.go     finds handlers in the store, without loading their partitions
//	job.go        the side of the redriven task
//	handlers.go   the side of the handler
//	verdicts.go   judges dead tasks; screen.go does so for a redrive
//
// partition/handlers.go and withdrawals.go have its changes of state, and rows/failure.go and handler_links.go its formats.
package failurehandlers
