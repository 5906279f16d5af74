package lag

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// NoLimit stands for a rate limit or a concurrency limit that is not set.
const NoLimit = -1

// State is the present condition of a queue.
type State struct {
	Now    time.Time
	Paused bool
	Hold   Hold
	// RateLimit is in tasks per second, and Concurrency in leases. Each is NoLimit if it is not set; 0 stops the queue.
	RateLimit   float64
	Concurrency int64
	// Limit is the one that the queue names, or its own breaker. It is nil if there is none, or if that is not known.
	Limit *Limit
	// Keyed is true if keys have a concurrency limit or are groups, and KeysStopped if this limit is 0.
	Keyed, KeysStopped bool
	// DeadLetters is true if the queue has received dead letters and no worker is expected: none has taken a letter
	// recently, or ever taken another task.
	DeadLetters bool

	// Held tasks wait for their keys or for other tasks, and Delayed ones for their time or a retry.
	Ready, Leased, Held, Delayed, Dead int64
	// Suspended tasks wait at a step, and are not among Held. SuspendedSampled says that their number is an estimate.
	Suspended        int64
	SuspendedSampled bool
	// Silent has the other leases, whose workers have probably died. No other field counts them or their workers.
	Silent Silence
	// Retrying are those of Delayed that wait for a retry.
	Retrying int64
	// Outgoing tasks have left for other queues, and have not arrived.
	Outgoing int64
	// Expired counts the tasks that expired in the last few minutes. TimeToLive is the queue's setting, or 0.
	Expired    int64
	TimeToLive time.Duration
	// Deadlines are the known deadlines of the ready tasks.
	Deadlines []Deadline
	// LongestRun is the age of the oldest lease. Quiet is the time since the last completion, or 0 if that is unknown.
	LongestRun, Quiet time.Duration
	// Age is how long the oldest ready task has waited.
	Age time.Duration
	// Workers hold a task, wait for one, or have just polled. Free is how many tasks their waiting polls ask for.
	Workers int
	Free    int64
	// RateLimited and OutOfSlots say that some ready tasks wait for a rate limit, or for the concurrency limit.
	RateLimited, OutOfSlots bool
	// Throttle says which ready tasks wait for the rate limits of their fairness keys.
	Throttle Throttle
	// Operators are the queues, perhaps this one, whose operations may have fed or drained it in the last seconds.
	Operators []string
	// Recent is what has happened in the last seconds, or zero if only the minutes are known.
	Recent Work
	// Released counts the tasks released in the same seconds, and Burst the adds that were not part of a steady flow.
	Released, Burst float64
	// Unhandled has kinds that no worker takes, the most frequent first. Their tasks are among the Lingering ones: those
	// in the memory of partitions that have waited for a second.
	Unhandled []KindCount
	Lingering int64

	// The remaining fields affect only the findings.

	// MaxLength and DropOldest are the settings of the queue.
	MaxLength  int64
	DropOldest bool
	// Dependents are the held tasks that MaxLength does not count.
	Dependents int64
	// Unheard has the leases whose workers may have died without becoming silent.
	Unheard Unheard
	// Operation is a running operation that feeds or drains the queue, or nil.
	Operation *finding.Finding
	// Move is the ID of a running operation that moves tasks out of the queue, or empty.
	Move string
	// Origins are queues that its dead letters came from. A name that the caller may not see is empty.
	Origins []string
	// LettersHaveHandlers says that some of those have failure handlers.
	LettersHaveHandlers bool
}

// Waiting reports whether tasks wait for more than the moment that any task takes to reach a poll.
func (s *State) Waiting() bool { return s.Ready > 0 && (s.Age >= time.Second || s.Workers == 0) }

// Deadline represents Count ready tasks that expire after In seconds. Place is their position in the start order, from 1.
type Deadline struct{ Count, Place, In float64 }

// Silence sums up the leases of silent workers.
type Silence struct {
	Tasks   int64
	Workers int
	// Names are the identities of the first few.
	Names []string
	// For is the shortest of the silences, and Left the time until the last of the leases expires.
	For, Left time.Duration
}

// Finding reports the silent workers, with the remedy that takes their tasks back.
func (s Silence) Finding() finding.Finding {
	return finding.Finding{
		Cause: finding.SilentWorkers, Tasks: s.Tasks, Workers: s.Workers, Time: max(s.Left, time.Second).Truncate(time.Second),
		Remedies: []finding.Remedy{{Action: finding.ReleaseSilent}},
	}
}

// Work is what happened in a queue over some time.
type Work struct {
	// Seconds is the length of that time.
	Seconds float64
	// Added and Completed count tasks, and Added includes those that were redriven or brought forward.
	// Failed counts attempts that failed or whose lease expired.
	Added, Completed, Failed float64
	// Busy is in seconds of a fully occupied worker: a worker that uses half of its places for 60 s adds 30.
	Busy float64
}

// Minute is one minute of a queue's history. Its Seconds are fewer than 60 if only a part of it was recorded.
type Minute struct {
	Start time.Time
	Work
	// Ready is the number of ready tasks at the end of the minute, and Age the highest age reached during it.
	Ready int64
	Age   time.Duration
	// Workers is the most that were present at once.
	Workers int
}

func (w *Work) add(o Work) {
	w.Seconds += o.Seconds
	w.Added += o.Added
	w.Completed += o.Completed
	w.Failed += o.Failed
	w.Busy += o.Busy
}

func (w Work) perSecond(n float64) float64 {
	if w.Seconds <= 0 {
		return 0
	}
	return n / w.Seconds
}

func added(w Work) float64     { return w.Added }
func completed(w Work) float64 { return w.Completed }
func attempts(w Work) float64  { return w.Completed + w.Failed }

const (
	// enough is the number of events from which a rate is trusted.
	enough = 20
	// memory is how far back to look for that many events, and how long workers that left count as gone.
	memory = 5 * time.Minute
)

// latest sums the newest minutes until done says that they suffice, or until they ended before from.
func latest(minutes []Minute, from time.Time, done func(Work) bool) (sum Work) {
	for i := len(minutes) - 1; i >= 0 && minutes[i].Start.Add(time.Minute).After(from) && !done(sum); i-- {
		sum.add(minutes[i].Work)
	}
	return sum
}

// Busy returns the Work.Busy of some seconds, in which tasks were leased for leaseSeconds in total, and at whose end
// the workers held leased tasks and asked for free more.
func Busy(seconds, leaseSeconds float64, workers int, leased, free int64) float64 {
	if leaseSeconds <= 0 {
		return 0
	}
	// Between two tasks a worker neither holds nor asks for one, so the mean can exceed what is seen at one moment.
	places := max(leaseSeconds/seconds, float64(leased+free))
	return float64(workers) * leaseSeconds / places
}

// maxWorkers bounds all numbers of workers.
const maxWorkers = 1_000_000

// whole rounds a number of workers up, ignoring floating-point error.
func whole(workers float64) int { return int(min(max(math.Ceil(workers-1e-6), 0), maxWorkers)) }
