// Package worker runs behind switchyard.Worker: it fetches tasks, gives them to handlers, keeps their leases, and reports how they end.
// It reaches the SDK's public types only through the interfaces in program.go.
//
//	poll ──▶ dispatch ──▶ slot, where the handler runs ──▶ results ──▶ server
//
//	worker.go, job.go              starting and stopping; a leased task
//	poll.go, abandon.go            polls, and those whose answers were lost
//	dispatch.go                    the jobs that wait, and how many to fetch
//	serve.go                       running a handler
//	groups.go, batch.go            several jobs of one key, or in one call
//	suspects.go                    jobs that may have crashed a worker
//	stuck.go, limit.go             handlers that hang
//	leases.go, watch.go, keep.go   extending leases, and learning of their ends
//	steps.go, log.go, progress.go  what a running handler stores
//	values.go                      value codecs
//	results.go, retry.go           sending outcomes; also tokens.go, piggyback.go, hold.go and disk_full.go
package worker
