package partition

import "time"

// Limits bounds the memory and the work of one partition. Fields that are zero or negative take their defaults.
type Limits struct {
	// Leases is the maximum number of leased tasks. While it is reached, polls wait. Default 100,000.
	Leases int
	// WaitingPolls is the maximum number of waiting polls. Further ones are refused with ErrTooManyPolls. Default
	// 10,000.
	WaitingPolls int
	// WindowTasks and WindowBytes bound the fresh tasks in memory; the rest of the backlog stays in the store. Tasks
	// that came due may take half as much again, and those whose leases are being written another WindowBytes.
	// Defaults 8192 and 16 MiB.
	WindowTasks int
	WindowBytes int
	// TimerWindow bounds the scheduled tasks whose times are in memory. There may be twice as many for a while, and
	// the limit holds for delayed tasks and for retries separately. Default 8192.
	TimerWindow int
	// BatchBytes is the size at which a batch takes no more operations. Default 2 MiB.
	BatchBytes int
	// WritesInFlight is the maximum number of batches that are being written. Default 4.
	WritesInFlight int
	// PendingCalls is the maximum number of calls in the runner's queue. Further ones are refused as overloaded.
	// Default 10,000.
	PendingCalls int
	// PendingBytes is the size of the closed batches at which Work.Full is set, so that the runner leaves calls in its
	// queue. Default 32 MiB.
	PendingBytes int
	// PollBytes bounds the bodies that one poll returns, unless the first one alone is larger. Default 4 MiB.
	PollBytes int
	// ScheduleBytes bounds the schedules of a queue, which its root keeps in memory. Default 32 MiB.
	ScheduleBytes int
	// RecentIDs is how many of the latest task ids are kept in memory, so that a repeated add is recognised without
	// reading the store. It also scales the filter of unique values. Default 131,072.
	RecentIDs int
	// Pollers is the maximum number of pollers in the history that Describe returns, and of workers whose expired
	// leases are remembered. Default 1000.
	Pollers int
	// FairnessKeys is the number of fairness keys whose passes are remembered exactly. Those of further keys are
	// estimated. It also bounds the keys of which it is stored that they have used up their limits. Default 10,000.
	FairnessKeys int
	// Keys is the number of keys with tasks from which on adds with new keys are refused. Default 1,000,000.
	Keys int
	// Watches is the number of dependencies on the partition's tasks from which on new ones are refused. Default 1,000,000.
	Watches int
	// KeepCompleted applies to queues that do not set it. By default nothing is kept.
	KeepCompleted time.Duration
}

// WithDefaults returns l with the defaults filled in.
func (l Limits) WithDefaults() Limits {
	def := func(v *int, d int) {
		if *v <= 0 {
			*v = d
		}
	}
	def(&l.Leases, 100_000)
	def(&l.WaitingPolls, 10_000)
	def(&l.WindowTasks, 8192)
	def(&l.WindowBytes, 16<<20)
	def(&l.TimerWindow, 8192)
	def(&l.BatchBytes, 2<<20)
	def(&l.WritesInFlight, 4)
	def(&l.PendingCalls, 10_000)
	def(&l.PendingBytes, 32<<20)
	def(&l.PollBytes, 4<<20)
	def(&l.ScheduleBytes, 32<<20)
	def(&l.RecentIDs, 131_072)
	def(&l.Pollers, 1000)
	def(&l.FairnessKeys, 10_000)
	def(&l.Keys, 1_000_000)
	def(&l.Watches, 1_000_000)
	return l
}
