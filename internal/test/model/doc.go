// Package model tests queues with random programs, to find faults where two features meet. It has no
// code of its own, only tests.
//
// A program is a list of operations: tasks are added, polled, completed, failed and redriven while
// the settings of their queue change, partitions come and go, and nodes restart. A small model
// (model_test.go) says after each operation which answers are right. Frontends, engines and the store
// are the real ones and run in virtual time, so minutes pass in milliseconds, and every answer can be
// judged by an exact time. The store is in memory, or on PostgreSQL, where far fewer programs run in
// the same time.
//
// A second kind of program (world*_test.go) is about tasks that affect each other: through keys, unique
// values, dependencies, schedules, dead letters and the limits of two queues. Nodes are killed in the middle
// of a write. Much of this happens in the background, so after each step the model follows the changes that
// the server shows, as far as they have a cause, and waits for those that are owed. A poll has to get a task
// whenever one may start. In the end the rows have to be consistent, and empty queues must leave none behind.
// The test counts how often each two features have met, and goes on until each rule for merges, waits, slots and schedules has
// made a difference.
//
// A third kind (runs_test.go) takes tasks through steps, sleeps, signals and children under the same kills.
//
// A fourth (limits_test.go) has two queues share a named limit, with costs, batches, further calls and holds. No window may
// exceed the limit, and all tasks must be delivered in the end.
//
// Most operations are chosen by their own seeds from what is there. A program that fails can
// therefore be made smaller by leaving out operations. The test prints what is left, with all
// requests and answers, and the seed that repeats it:
//
//	go test ./internal/test/model -model.seed 4711 -model.programs 1
//	go test ./internal/test/model -run Programs -model.time 10m -timeout 0
//	go test ./internal/test/model -run Features -skip PostgreSQL -model.pairs -timeout 0 -v
package model
