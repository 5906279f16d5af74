package matching

// The path of a write
//
// A sync, and in a cluster a round of replication, costs about the same for one task as for hundreds. So the path of a write is
// a pipeline of group commits. Most stages follow one rule: an item that finds the stage idle goes on at once, and items that
// arrive while it is busy go on together. Batches thus grow with the load, and a lone caller does not wait for one to fill.
//
//	stage          combines                          into               where, below internal
//	1 client       the calls of one process          a request          client/coalesce
//	2 frontend     single adds for one partition     a request          frontend/batcher.go
//	3 runner       the requests for one partition    a turn             matching/partition/runner/loop.go
//	4 partition    the changes of one or more turns  a command          matching/partition/step.go
//	5 log          the commands of all partitions    a sync or a round  shard/engine/raftengine/queue.go, gather.go
//	6 apply        committed commands                a Pebble batch     shard/engine/raftengine/fsm.go
//
// 1. While a request of the Go SDK is in flight, the adds or results of other goroutines collect for the next one.
//
// 2. Separate clients cannot do that, so the frontend does it for their single adds. Once the node has eight of them in flight,
// an add waits for the request in progress for its partition, but not for one that has taken 25 ms. Adds that could delay or fail
// others skip this stage, as do all other calls. Package fanout then takes the request to the partition's owner.
//
// 3. The request enters the runner's mailbox. If the runner is idle, the caller's goroutine takes a turn itself. Otherwise the next
// turn takes everything that has arrived. There is one turn at a time, so the state machine needs no lock.
//
// 4. The state machine changes its memory at once, and appends the rows and the request to its open batch. If a poll is waiting, the
// lease joins the task there. At the end of the turn the batch is sealed, numbered and handed to the router, unless
// Limits.WritesInFlight batches are under way: then it stays open and grows up to Limits.BatchBytes, so a slow store gets fewer and
// larger writes. Two things delay a batch briefly, to save a sync. A partition waits for a poll that is on its way from another one
// in the process (delayWrites). And a runner.Group sends the batches of a poll and of its piggybacked completions together.
//
// 5. All rows of a partition are in one bucket, so a batch is one command for one master. There it joins the queue of proposals,
// whose order is that of the log. A single node has one sync in flight, and what arrives meanwhile shares the next. A master with
// replicas syncs while they do, and has one round in flight unless that is large. When busy, it then waits up to 3 ms for the callers
// of the last round, who would otherwise just miss the next. A replica that the majority does not need gets its entries in larger
// batches (raftrpc/spare.go). On PostgreSQL, this stage instead commits all waiting commands as one row.
//
// 6. Each member with rows runs fence.Write for the committed commands, in the order of the log, into a shared Pebble batch. That is
// not synced, because the log is the write-ahead log. Once the rows are visible, the engine calls Runner.wrote, which answers the
// requests of the batch and then tells the partition.
//
// The invariants, and who keeps them:
//
//   - No answer precedes what it rests on. A request is acknowledged when its batch is applied (Runner.wrote). One whose batch is
//     empty may have seen the changes of earlier batches, so it waits until none is in flight (Partition.take).
//   - Committed means synced, by the master and by a majority (raftengine/parallel_sync.go). Only a weaker setting of
//     --durability gives that up.
//   - The store has a prefix of an owner's batches. Memory runs ahead of the store, and each batch builds on those before it. The
//     router repeats nothing, but a broken connection can lose a batch and let a later one through. So the store accepts batch n+1
//     only directly after batch n (fence.Write).
//   - Only the newest owner writes. Loading a partition increments its range ID, and the store refuses an older one (fence.Write).
//   - Memory is never rolled back. If a write fails, or its outcome is unknown, the partition fails its waiting requests and is
//     loaded again (Runner.fail). A repeated call is recognised by its task ID or lease token.
//   - A command is atomic, and fails alone. One that returns an error leaves no rows, and those that share its sync go on
//     (fsm.apply).
//   - The rows are those of a prefix of the log. Each Pebble batch includes the index of its last entry, and a restart applies the
//     rest (fsm.commit).
//   - Pressure travels back to the caller. Beyond Limits.PendingBytes of sealed batches, the runner leaves calls in its mailbox, and
//     beyond Limits.PendingCalls it refuses them as OVERLOADED. The outcomes of writes always get through (Runner.Post), so a full
//     partition drains.
