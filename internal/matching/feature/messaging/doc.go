// Package messaging carries messages between partitions, each with its effect exactly once: tasks that are moved, tasks
// that schedules and steps add, notes about dependencies, and the reports of children.
// Package delivery has the protocol; send.go is the source's side of it,
// and receive.go the destination's.
//
// The signals and messages that users send to a task are in feature/steps.
//
// partition/outbox.go has the outbox of a partition, and rows/outbox.go its format.
package messaging
