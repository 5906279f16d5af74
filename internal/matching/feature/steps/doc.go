// Package steps serves the calls about steps, signals, children and logs for the partitions of a node. It reads the store, lets package
// journal decide, and hands the result to the partition.
//
// Whoever edits a journal holds its lock until the write is durable, so a read always finds the journal as it is. The task itself can
// still change meanwhile. For a worker's edit it is enough that the lease lasts, which saves the wait for earlier writes. All others use
// a lookup.
//
// The rules are in package journal: signals.go, answers.go, races.go, messages.go, children.go, timers.go, redrive.go, and copy.go for reruns.
// partition/journal*.go carries out an edit, and rows/journal*.go stores it. To test signals, run this in internal/matching:
//
//	go test ./feature/steps/... -run Signal
package steps
