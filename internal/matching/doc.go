// Package matching brings tasks and workers together. Its Engine serves the calls that are aimed at one partition of a
// queue; it has nothing to do with the storage engines of internal/shard/engine. Package queues, which runs in every
// frontend, distributes the calls of clients over the partitions.
//
// Each partition has one owner at a time, and all its rows are in one bucket of the store. The owner makes all decisions
// in memory and writes the results. The store only fences: it rejects the writes of a former owner.
//
// An added task passes through these packages:
//
//	queues      splits a request by partition, and finds the owners
//	matching    add.go accepts it; homes passes on the tasks that belong elsewhere, and convert encodes the others
//	owner       has the partition in memory, or loads it
//	runner      passes events in and takes work out, one turn at a time
//	partition   decides, and collects a rows.Batch
//	fence       runs in the store on every member: checks the range ID and writes the rows
//
// write_path.go explains how these stages batch their work, and what each guarantees.
//
// This package has the paths of producers and workers (add.go, poll.go, forward.go, settle.go), and connects the other
// features: engine.go creates them, and host.go starts the work that a partition asks for. Each feature has its rules
// in a pure package, and its reads, calls and background jobs in another. The files with its name in partition and rows
// have its changes of state and its formats.
//
//	feature                               rules              I/O
//	which partition has an ID or a key    routing, keyhome   homes
//	concurrency per key, ordered groups   keygate
//	unique values                         unique
//	rate and concurrency of a queue       allowance, slots   limits
//	dependencies and batches              depend             dependents
//	max_length, retention of dead tasks   bound              trim
//	results and kept tasks                forget             forget, await.go
//	statistics of kinds                   kindstats          queues
//	steps, signals, children and logs     journal            runs
//	redrives and failure handlers         handling           withdrawal
//	messages between partitions           delivery           outbox
//	changes of many tasks                 bulk               operation
//	managed partition counts              scaling            scaler
//	calls that wait for a worker                             calls
//	schedules                             schedules          schedules.go
//
// Four packages below queues serve all features: apierr has their errors, queuerow interprets a queue's row, views reads a
// partition's rows without its owner, and convert translates to and from the protocol.
//
// Background jobs see a partition only as a job.Partition. Searches bypass the Engine: queues/scan.go runs package search
// in the store. Packages activity, depth, trend, forecast and explain observe the queues; metrics.go, survey.go and trends.go
// feed them. The rules of diagnosis that know neither rows nor partitions are a layer below, in internal/diagnose.
//
// docs/design/how-a-task-survives.md follows a task through all these steps, and docs/design/one-owner.md follows its lease.
package matching
