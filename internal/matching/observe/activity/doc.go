// Package activity turns what the partitions of a node do into metrics for each queue: events, how long tasks wait and
// run, failures, polls, and time under a rate limit. How many tasks a queue has is measured by package depth.
//
// A program may make a queue for each of its customers, and series for all of them would fill the memory of the node
// and of whoever collects them. So only the busiest queues are shown by name, and the others count as depth.OtherQueues.
// Each event is counted once, in the series that its queue has at that moment. Nothing is moved between series later,
// so no counter goes backwards when a queue gains or loses its name.
//
// Partitions count by themselves, without locks. A Source hands that over once for each turn, however many tasks the
// turn had.
//
//	table.go    which queues are shown
//	source.go   what a partition reports
//	series.go   the counters of a queue, and what Prometheus gets
package activity
