// Package matching brings tasks and workers together. Its Engine owns partitions of task queues on a
// node; it has nothing to do with the storage engines of internal/shard/engine. Package queues, which
// runs in every frontend, distributes the calls of clients over the partitions.
//
// Each partition has one owner at a time, and all its rows are in one bucket of the store. The
// owner makes all decisions in memory and writes the results. The store only fences: each write has
// the range ID that the owner took when it loaded the partition, and the store rejects writes with
// an older one. If a write or read is rejected, the owner unloads the partition. ownership.go lists all
// ways in which a node takes and loses a partition.
//
// An added task passes through these parts:
//
//	queues.Queues        queues/           splits a request by partition and finds the owners
//	Engine               tasks.go          accepts the add, and looks up IDs that are not in memory
//	                     homes.go          passes on IDs whose home is another partition, and asks former homes
//	                     convert.go        converts tasks to rows, and a queue's settings to a partition's (settingsOf)
//	runner               runner.go         one goroutine per partition, which passes events in and takes work out
//	partition.Partition  partition/        decides; its package comment lists the events
//	rows.Batch           rows/             the contents of a write
//	write                functions.go      runs in the store on every member: checks the range ID and writes the rows
//
// A feature that connects tasks has its rules in a pure package. Its files here do the reads and the calls between
// nodes; the files with the same prefix in partition and rows have its changes of state and its formats:
//
//	feature                               rules       files
//	concurrency per key, ordered groups   keygate     key_concurrency.go
//	which partition has a key             keyhome     key_homes.go, key_strays.go
//	concurrency of a whole queue          slots       queue_concurrency.go
//	unique values                         unique      unique.go
//	dependencies and batches              depend      dependencies*.go
//	schedules                             schedules   schedules.go
//	max_length, retention of dead tasks   bound       bounds_*.go
//	error groups                          errorgroup  none; queues/error_groups.go reads the rows itself
//	why a task waits                      forecast    survey.go; queues/forecast.go
//	messages between partitions           delivery    outbox_*.go; move*.go for dead-letter queues and redrives
//	operations on many tasks              bulk        update_*.go
//
// Searches bypass the Engine: queues/scan.go runs package search in the store, next to the rows.
//
// background_jobs.go runs the work that no caller waits for, and package alarm loads a partition when such work is due.
//
// Metrics have three places: events of the partitions in memory are counted in metrics.go, for each queue by
// package activity; how many tasks a queue has is read from the store by package depth; and requests are
// counted in package frontend. Package trend keeps the last hour of every queue, to which trends.go contributes.
//
// Many callers share a turn of the runner, a batch and a sync. docs/how-a-task-survives.md follows
// a task through all these steps, and docs/one-owner.md follows its lease.
package matching
