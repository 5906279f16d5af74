package quota

import "time"

// Resource is something that a quota limits.
type Resource int

// The resources, which are the fields of switchyard.v1.Resources.
const (
	Queues       Resource = iota
	Partitions            // of one queue
	StickyQueues          // of one queue
	Schedules             // of one queue
	Tasks
	Bytes
	Adds
	Polls
	Connections
	InFlightAdds
	InFlightPolls
	// Resources is their number.
	Resources
)

var names = [Resources]string{
	"queues", "partitions_per_queue", "sticky_queues_per_queue", "schedules_per_queue", "tasks", "bytes",
	"adds_per_second", "polls_per_second", "connections", "in_flight_adds", "in_flight_polls",
}

// String returns the name that the resource has in the API.
func (r Resource) String() string { return names[r] }

// Stored reports whether the use of the resource is found by counting what is in the store.
func (r Resource) Stored() bool { return r <= Bytes }

func (r Resource) rate() bool { return r == Adds || r == Polls }

func (r Resource) concurrent() bool { return r >= Connections }

// Amounts has a number for each resource.
type Amounts [Resources]int64

const (
	// Unlimited is the limit of a resource without a quota.
	Unlimited = -1
	// Max is the highest limit. Up to here, a float64 counts exactly.
	Max int64 = 1e15
)

const (
	// ReportEvery is how often a holder reports while its namespace is in use.
	ReportEvery = 250 * time.Millisecond
	// AskAgain is how long a holder waits before it asks for what it did not get. Until then it refuses by itself, so a
	// flood does not reach the ledger.
	AskAgain = 25 * time.Millisecond
	// CreditTime is how long credit lasts, from when the last answered report was sent.
	CreditTime = 2 * time.Second
	// forgetAfter is how long the ledger remembers a silent holder.
	forgetAfter = CreditTime + time.Second
)

// Report is what a holder tells the ledger.
type Report struct {
	Holder, Number uint64
	// Limits are the quotas as the holder knows them.
	Limits Amounts
	// Credit is what the holder keeps, Busy what requests in progress have taken, and Want what waiting ones need.
	Credit, Busy, Want Amounts
	// Spent is all that the holder has ever spent, and Confirmed how much of it some ledger is known to have heard of.
	Spent, Confirmed Amounts
}

// Grant is the answer to a Report.
type Grant struct {
	// Credit is added to that of the holder, which may keep up to Reserve without having a use for it.
	Credit, Reserve Amounts
	// Exhausted says that the holder gets less than it wants, and Exceeded that it must also give up what it has.
	Exhausted, Exceeded [Resources]bool
	// Undecided says that the ledger cannot tell yet. The holder asks again after AskAgain.
	Undecided bool
	// Usage is that of the whole cluster.
	Usage Amounts
}
