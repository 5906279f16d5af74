package reason

import "slices"

// Class is a set of reasons that a client treats alike. The lists of the other
// SDKs and of the manual are generated from these.
type Class uint8

// The classes. A reason can be in several.
const (
	// Refused: the request had no effect, and may succeed soon.
	Refused Class = iota
	// Interrupted: the request may have taken effect, and can be repeated.
	Interrupted
	// OtherAddress: another node may do better.
	OtherAddress
	// Mendable: it lasts until an operator acts, which a worker's report can wait for.
	Mendable
	// LeaseOver: the worker no longer holds the task.
	LeaseOver
	// EndsWorker: an operator wants the worker to exit.
	EndsWorker
	// AttemptOver: a repeated failure or release finds its attempt ended. The task may have ended too since the first try.
	AttemptOver
)

var classes = map[Class][]string{
	Refused:      {Overloaded, DiskFull, ShuttingDown, NotReady, PartitionMoved, StalePartitionCounts},
	Interrupted:  {OutcomeUnknown, PartitionFailed, DeadlineExceeded, RequestCancelled, NoMajority, WritesBlocked},
	OtherAddress: {ShuttingDown, NotReady, NoMajority},
	Mendable:     {Unauthenticated, StorageFailed},
	LeaseOver:    {LeaseLost, InvalidLeaseToken, TaskCancelled, TaskNotFound, TaskAlreadyCompleted, TaskDead, TaskExpired, TaskMoved, TaskSuperseded},
	EndsWorker:   {WorkerCancelled},
	AttemptOver:  {LeaseLost, TaskAlreadyCompleted, TaskDead, TaskExpired, TaskMoved, TaskSuperseded},
}

// Has reports whether a reason is in the class.
func (c Class) Has(reason string) bool { return slices.Contains(classes[c], reason) }
