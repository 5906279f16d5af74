// Package forecast says why a task waits, when it will start, and what would change that. It is pure: callers hand in
// rows, measurements and the time.
//
// A forecast takes three steps:
//
//	meter.Activity     the owner of a partition measures run times and arrivals, and knows its workers    package meter
//	Read, Survey       a bounded number of rows become a summary of a few kilobytes                       read*.go
//	Scene              the summaries of a queue are simulated, as they are and with changes               simulation*.go
//
// The summary has a Stream for each priority and fairness key, with runs of tasks that are alike. The simulation hands
// them out by the rules of package partition. If that takes too many steps, it starts again and hands out batches, so a
// backlog of millions costs little more than one of thousands. A partition with keys and few tasks also lists them, and
// they are followed one by one (*_few.go). Short simulations are repeated with varying run times, and the median counts.
//
// Reasons are found by experiment (reasons.go). The simulation is repeated without each thing that may hold the task,
// and the one whose absence gains the most comes first. findings.go and dependencies.go turn each into findings and remedies.
//
// The target is the task whose start is forecast. A place is the capacity of a worker for one task.
//
// All times in this package are seconds, from the moment of the survey on.
package forecast
