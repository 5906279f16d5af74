// Package circuit has the rules of a circuit breaker for tasks: when failures eject their target, and which tasks then probe it. A task
// has few attempts, so probes prefer those with some to spare, and a run of bad tasks must not pass for an outage.
//
// Push applies the rules to its URLs, and the server to a limit. The package does no I/O, reads no clock, and is not safe for concurrent use.
//
//	target.go     when a target is ejected
//	ejection.go   its probes
package circuit
