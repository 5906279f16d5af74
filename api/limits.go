package api

import (
	"fmt"
	"time"
)

// MaxFairnessKeys is the number of fairness keys for which a queue can have
// settings.
const MaxFairnessKeys = 1000

// MaxKeyBytes is the maximum length of a task's key and of its unique value.
const MaxKeyBytes = 255

// MaxKeyOverrides is the number of keys that can have a concurrency limit of
// their own in a queue.
const MaxKeyOverrides = 1000

// MaxDependencies is the number of tasks that a task can name in after.
const MaxDependencies = 1000

// MaxRequestDependencies is the number of entries that the tasks of one request can have in after, taken together.
const MaxRequestDependencies = 10_000

// UnlimitedAttempts is the max_attempts of a task that is retried until it
// succeeds.
const UnlimitedAttempts = -1

// OpenBatch is the batch_size of a batch whose size is set later.
const OpenBatch = -1

// PageBytes is the size at which a page of a list ends, even if it has fewer
// entries than were requested.
const PageBytes = 1 << 20

// MaxAwaitedTasks is the number of tasks that one call of AwaitTasks can wait for.
const MaxAwaitedTasks = 1000

// AwaitBytes is the size at which a response of AwaitTasks leaves further results for the next call.
const AwaitBytes = 2 << 20

// MaxProgressBytes is the length to which the text of a progress is shortened.
const MaxProgressBytes = 256

// KindStatsHours is for how many hours the statistics of kinds are stored.
const KindStatsHours = 30 * 24

// MaxScanLimit is the number of tasks that one call of ListTasks can look at.
const MaxScanLimit = 1_000_000

// MaxFilterEntries is the number of kinds, and of states, that a filter can have.
const MaxFilterEntries = 100

// MaxFilterErrorBytes is the maximum length of the text that a filter looks for in errors.
const MaxFilterErrorBytes = 1024

// Bounds of error groups.
const (
	// DefaultErrorGroups and MaxErrorGroups are the number of groups in a response.
	DefaultErrorGroups = 20
	MaxErrorGroups     = 100
	// DefaultGroupedTasks is the number of failed tasks after which a count of groups stops by default.
	DefaultGroupedTasks = 100_000
	// MaxErrorMarks is the number of resolved and ignored groups that a queue remembers.
	MaxErrorMarks = 100
)

// DescribedPollers is how many pollers the partitions of a queue list together. Each has an equal share, and at least one.
// With their loads, it is half as many.
const DescribedPollers = 2000

// ListedHistories is the most queues in one answer of ListQueueHistories.
const ListedHistories = 100

// DescribedKindBytes is how many bytes of kinds the partitions of a queue list together with their pollers.
const DescribedKindBytes = 256 << 10

// MaxPollKinds and MaxPollKindBytes bound the number and the total length of the kinds that a poll names. A longer list
// is ignored.
const (
	MaxPollKinds     = 100
	MaxPollKindBytes = 2 << 10
)

// PollCompleteBytes is the room that a poll has for its field complete, as it is encoded.
const PollCompleteBytes = 4 << 10

// MaxWorkerVersionBytes is the maximum length of the version that a poll reports.
const MaxWorkerVersionBytes = 64

// The lengths to which the parts of an error are cut.
const (
	MaxErrorTypeBytes    = 255
	MaxErrorMessageBytes = 2 << 10
	MaxErrorStackBytes   = 4 << 10
	MaxErrorDetailsBytes = 4 << 10
)

// MaxEncodedErrorBytes limits the details of an error if they are an envelope, which has its message and its stack too.
const MaxEncodedErrorBytes = 16 << 10

// MaxWhatIfWorkers is the largest number of workers that a forecast can assume.
const MaxWhatIfWorkers = 1_000_000

// PollKindsFit reports whether a poll can name these kinds.
func PollKindsFit(kinds []string) bool {
	size := 0
	for _, kind := range kinds {
		size += len(kind)
	}
	return len(kinds) <= MaxPollKinds && size <= MaxPollKindBytes
}

// Limits limits requests, and the work in progress on a node or on a frontend
// in another process. The yaml names are the names of the settings.
type Limits struct {
	// PayloadBytes is the maximum size of a task's payload.
	PayloadBytes int `yaml:"payload_bytes"`
	// ResultBytes and CheckpointBytes are the maximum sizes of a result and of a checkpoint. Neither can exceed
	// PayloadBytes, and 0 stands for that.
	ResultBytes     int `yaml:"result_bytes"`
	CheckpointBytes int `yaml:"checkpoint_bytes"`
	// BatchItems is the maximum number of items in a request.
	BatchItems int `yaml:"batch_items"`
	// RequestBytes is the maximum size of a request, as protobuf.
	RequestBytes int `yaml:"request_bytes"`
	// NameBytes is the maximum length of namespaces and queue names.
	NameBytes int `yaml:"name_bytes"`
	// KindBytes is the maximum length of a task's kind.
	KindBytes int `yaml:"kind_bytes"`
	// IdentityBytes is the maximum length of a poller's identity.
	IdentityBytes int `yaml:"identity_bytes"`
	// HeaderCount is the maximum number of headers of a task.
	HeaderCount int `yaml:"header_count"`
	// HeaderBytes is the maximum total size of a task's header names and
	// values.
	HeaderBytes int `yaml:"header_bytes"`
	// ErrorBytes is the length to which the error text of a failed attempt is
	// shortened; see CutError.
	ErrorBytes int `yaml:"error_bytes"`
	// PollTasks is the maximum number of tasks that a poll can request.
	PollTasks int `yaml:"poll_tasks"`
	// PollWait is the longest wait of a poll. DefaultPollWait is the wait of a
	// poll that does not set one.
	PollWait        time.Duration `yaml:"poll_wait"`
	DefaultPollWait time.Duration `yaml:"default_poll_wait"`
	// MinLeaseTime and MaxLeaseTime are the shortest and the longest lease
	// time.
	MinLeaseTime time.Duration `yaml:"min_lease_time"`
	MaxLeaseTime time.Duration `yaml:"max_lease_time"`
	// Delay is how far in the future run_at can be. It is also the longest
	// backoff and retry delay.
	Delay time.Duration `yaml:"delay"`
	// TimeToLive is the longest time to live.
	TimeToLive time.Duration `yaml:"time_to_live"`
	// MaxAttempts is the highest number of attempts.
	MaxAttempts int `yaml:"max_attempts"`
	// PageSize is the maximum page size of a list. DefaultPageSize is the page
	// size of a request that does not set one.
	PageSize        int `yaml:"page_size"`
	DefaultPageSize int `yaml:"default_page_size"`
	// RequestTimeout is the deadline of calls without one. It does not apply to
	// polls.
	RequestTimeout time.Duration `yaml:"request_timeout"`
	// InFlightRequests is the maximum number of calls in progress on the node,
	// not counting polls.
	InFlightRequests int `yaml:"in_flight_requests"`
	// InFlightPolls is the maximum number of polls in progress on the node.
	InFlightPolls int `yaml:"in_flight_polls"`
	// InFlightBytes is the maximum size of tasks that the node is writing to
	// the store.
	InFlightBytes int64 `yaml:"in_flight_bytes"`
}

// DefaultLimits returns the default limits.
func DefaultLimits() Limits {
	return Limits{
		PayloadBytes:     1 << 20,
		ResultBytes:      1 << 20,
		CheckpointBytes:  64 << 10,
		BatchItems:       10_000,
		RequestBytes:     16 << 20,
		NameBytes:        255,
		KindBytes:        255,
		IdentityBytes:    255,
		HeaderCount:      64,
		HeaderBytes:      16 << 10,
		ErrorBytes:       4 << 10,
		PollTasks:        1000,
		PollWait:         60 * time.Second,
		DefaultPollWait:  20 * time.Second,
		MinLeaseTime:     100 * time.Millisecond,
		MaxLeaseTime:     12 * time.Hour,
		Delay:            365 * 24 * time.Hour,
		TimeToLive:       10 * 365 * 24 * time.Hour,
		MaxAttempts:      1000,
		PageSize:         1000,
		DefaultPageSize:  100,
		RequestTimeout:   60 * time.Second,
		InFlightRequests: 10_000,
		InFlightPolls:    20_000,
		InFlightBytes:    256 << 20,
	}
}

// Validate returns an error that names the first setting that is out of range,
// or nil.
func (l Limits) Validate() error {
	for _, n := range []struct {
		name             string
		value, low, high int64
	}{
		{"payload_bytes", int64(l.PayloadBytes), 1, 16 << 20},
		{"result_bytes", int64(l.ResultBytes), 0, 16 << 20},
		{"checkpoint_bytes", int64(l.CheckpointBytes), 0, 16 << 20},
		{"batch_items", int64(l.BatchItems), 1, 1_000_000},
		{"request_bytes", int64(l.RequestBytes), 1 << 10, 1 << 30},
		{"name_bytes", int64(l.NameBytes), 1, 255},
		{"kind_bytes", int64(l.KindBytes), 1, 255},
		{"identity_bytes", int64(l.IdentityBytes), 1, 4096},
		{"header_count", int64(l.HeaderCount), 0, 10_000},
		{"header_bytes", int64(l.HeaderBytes), 0, 1 << 20},
		{"error_bytes", int64(l.ErrorBytes), 1, 1 << 20},
		{"poll_tasks", int64(l.PollTasks), 1, 100_000},
		{"max_attempts", int64(l.MaxAttempts), 1, 1_000_000},
		{"page_size", int64(l.PageSize), 1, 100_000},
		{"default_page_size", int64(l.DefaultPageSize), 1, int64(l.PageSize)},
		{"in_flight_requests", int64(l.InFlightRequests), 1, 10_000_000},
		{"in_flight_polls", int64(l.InFlightPolls), 1, 10_000_000},
		{"in_flight_bytes", l.InFlightBytes, int64(l.RequestBytes), 1 << 40},
	} {
		if n.value < n.low || n.value > n.high {
			return fmt.Errorf("%s is %d; it must be between %d and %d", n.name, n.value, n.low, n.high)
		}
	}
	year := 365 * 24 * time.Hour
	for _, d := range []struct {
		name             string
		value, low, high time.Duration
	}{
		{"poll_wait", l.PollWait, 0, time.Hour},
		{"default_poll_wait", l.DefaultPollWait, 0, l.PollWait},
		{"min_lease_time", l.MinLeaseTime, time.Millisecond, l.MaxLeaseTime},
		{"max_lease_time", l.MaxLeaseTime, time.Millisecond, year},
		{"request_timeout", l.RequestTimeout, time.Millisecond, time.Hour},
		{"delay", l.Delay, 0, 10 * year},
		{"time_to_live", l.TimeToLive, time.Second, 100 * year},
	} {
		if d.value < d.low || d.value > d.high {
			return fmt.Errorf("%s is %v; it must be between %v and %v", d.name, d.value, d.low, d.high)
		}
	}
	if l.PayloadBytes > l.RequestBytes {
		return fmt.Errorf("payload_bytes (%d) is larger than request_bytes (%d)", l.PayloadBytes, l.RequestBytes)
	}
	return nil
}

// CountedOutgoing is up to how many tasks on their way to other queues a partition counts for lists and explanations. A
// number from this one on is a lower bound.
const CountedOutgoing = 1000

// MaxHeartbeatSeconds is the longest interval between extensions that a poll can promise.
const MaxHeartbeatSeconds = 3600

// TokenPartitionBytes is how many of their first bytes the lease tokens of one partition have in common. Workers can use them to retry
// the parts of a request separately. Tokens are opaque otherwise.
const TokenPartitionBytes = 6

// The limits of poll IDs.
const (
	// MinPollIDBytes and MaxPollIDBytes bound the length of an ID.
	MinPollIDBytes = 16
	MaxPollIDBytes = 64
	// MaxAbandonedPolls is how many polls one request can abandon.
	MaxAbandonedPolls = 1000
	// MaxAbandonSeconds is the longest time for that which a poll can promise.
	MaxAbandonSeconds = 3600
)
