// Package lag decides whether a queue is behind, why and since when, and how many workers it needs.
//
// It is pure. Explain takes the present State of a queue and the Minutes of its last hour, and works with as many of
// them as there are, including none.
//
//	state.go     the inputs
//	rates.go     the rates that are derived from them
//	inflow.go    tasks that become ready without an add, and dead letters
//	outage.go    stalls, and what a worker achieves outside of outages
//	explain.go   behind or not, since when, and the cause
//	expiry.go    tasks that have expired, or will
//	kinds.go     tasks of kinds that no worker takes
//	advice.go    the other findings, and the remedies
//	problems.go  what somebody should hear of
//	rank.go      the order of queues in a list
//	throttle.go  tasks behind the rate limits of fairness keys
//	workers.go   the number of workers that are needed, and that for an autoscaler
//
// docs/explain.md and docs/autoscaling.md state the rules for users.
package lag
