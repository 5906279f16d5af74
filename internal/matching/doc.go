// Package matching brings tasks and workers together. Its Engine serves the calls that are aimed at one partition of a
// queue; it has nothing to do with the storage engines of internal/shard/engine.
//
//	feature/     one folder for each feature of the manual
//	partition/   the state machine, and what loads and runs it
//	rows/        what is stored
//	routing/     which partition gets a call, and which node has that partition
//	protocol/    conversions to and from the API, and its errors
//	observe/     metrics, trends, forecasts and explanations
//
// This package has the paths of producers and workers (add.go, poll.go, forward.go, settle.go), and connects the
// features: engine.go creates them, and host.go starts the work that a partition asks for.
//
// A feature's folder has its reads, calls and background jobs, and its rules in a pure package. The state machine calls
// those rules, so its changes of state are in partition, and its formats in rows. The feature's doc.go names those files.
//
// Each partition has one owner at a time, and all its rows are in one bucket of the store. The owner makes all decisions
// in memory and writes the results. The store only fences: it rejects the writes of a former owner.
//
// An added task passes through these packages:
//
//	routing/fanout     runs in every frontend; splits a request by partition, and finds the owners
//	matching           add.go accepts it; routing/homes passes on the tasks that belong elsewhere
//	partition/owner    has the partition in memory, or loads it
//	partition/runner   passes events in and takes work out, one turn at a time
//	partition          decides, and collects a rows.Batch
//	rows/fence         runs in the store on every member: checks the range ID and writes the rows
//
// write_path.go explains how these stages batch their work, and what each guarantees.
//
// Background jobs see a partition only as a background.Partition. Searches bypass the Engine: routing/fanout/scan.go runs
// package search in the store. The rules of diagnosis that know neither rows nor partitions are a layer below, in
// internal/diagnose.
//
// docs/design/how-a-task-survives.md follows a task through all these steps, and docs/design/one-owner.md follows its lease.
package matching
