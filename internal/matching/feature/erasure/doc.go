// Package erasure removes the content of tasks from a namespace, and then from the disks.
//
// The owner of erasurerow.Home drives all erasures, and each namespace has one at a time. It reads all partitions in passes, and has
// their owners erase
//
//   - the tasks that the filter selects;
//   - those that name an erased task as their caller, their origin or the task whose failure they handle;
//   - those that an erased task names as its children or its origin.
//
// Before each pass it waits for the messages that are between partitions, and it ends with a pass that finds nothing. So a task
// cannot escape by moving, or by starting another.
//
// The write that erases a task also leaves a rows.ErasedMark with the task's links and objects. These marks are all the progress that
// is stored: the next owner reads them, and begins a pass. Two nodes that both drive an erasure only repeat each other's work.
//
// The erasure then loses its filter, its marks are deleted, and the members of the store expunge their files.
//
//	service.go     starting and stopping erasures, and finding those without a driver
//	job.go         the states of an erasure
//	passes.go      the passes; ledger.go decides what they take
//	outboxes.go    the wait between them
//	gaps.go        what they leave; callers.go and mentions.go find more of it
//	scan.go        the function of the store that reads a partition; judge.go applies the filter
//	step.go        the owner of a partition; partition/erasure.go has its writes
//	names.go       its steps for the keys and unique values that other rows have
package erasure
