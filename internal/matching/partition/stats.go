package partition

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

type stat uint8

// The events that a partition counts, each once per task. They are indexes into Describe.Rates and Observation.Events.
// The first ones, up to StatSyncMatched, are also counted for each priority.
const (
	StatAdded            stat = iota // repeated adds do not count
	StatDispatched                   // leased to a poll
	StatSyncMatched                  // of these, to a poll that was already waiting
	StatCompleted                    // tasks that a worker completed
	StatFailed                       // attempts that a worker reported as failed
	StatRedriven                     // dead tasks that were redriven
	StatBroughtForward               // tasks whose wait for their time was cut short
	StatDead                         // tasks that became dead
	StatExpired                      // tasks whose time to live ended before their first lease
	StatLeaseExpired                 // leases that ended without an answer of the worker
	StatMerged                       // adds for which a task with the same unique value stands
	StatHeldByKey                    // tasks that had to wait for their key
	StatMoved                        // tasks that were moved to another queue
	StatSuperseded                   // tasks that ended because another one with their unique value does their work
	StatDependenciesMet              // held tasks whose last parent has ended
	StatDependencyFailed             // tasks that became dead because of a parent
	StatDropped                      // waiting tasks that were removed because of Bounds
	StatDeadRemoved                  // dead ones
	StatSnoozed                      // releases with a delay
	StatReleased                     // releases without one
	StatSuspected                    // tasks that were with a worker when it died
	StatFailureHandler               // deaths and expiries of tasks with a failure handler
	StatStep                         // steps that were recorded
	StatSignal                       // signals that were stored
	StatSuspended                    // releases of tasks that wait at a step
	StatResumed                      // suspended tasks that went on
	StatUndelivered                  // tasks that went back because their poll was abandoned
	NumStats                         // the number of stats
)

const (
	statBucket  = int64(5 * time.Second)
	statBuckets = 6
)

// stats counts events, in total for metrics, and in buckets of 5 s for rates over the last 30 s. All times are on the
// monotonic clock, in nanoseconds.
type stats struct {
	started    int64
	total      [NumStats]int64
	buckets    [statBuckets][NumStats]int64
	priorities [statBuckets][rows.MaxPriority + 1][numPriorityStats]int64
	current    int64 // the newest bucket: its time divided by statBucket
	slot       int   // its index
	ends       int64 // when it ends
	// completedAt is when the last task was completed or suspended, if there is one in total.
	completedAt int64
	// expired counts expired tasks by minute, from the minute expiredIn backwards. They often go all at once, and would
	// have left the rates before anybody looks.
	expired   [5]uint32
	expiredIn int64
}

const numPriorityStats = StatSyncMatched + 1

func (s *stats) init(now int64) {
	s.started = now
	s.current = now / statBucket
	s.position()
}

func (s *stats) count(now int64, what stat, n int) {
	if n == 0 {
		return
	}
	s.turn(now)
	s.total[what] += int64(n)
	s.buckets[s.slot][what] += int64(n)
}

// countExpired counts a task whose time to live has ended.
func (s *stats) countExpired(now int64) {
	s.count(now, StatExpired, 1)
	s.turnExpired(now)
	s.expired[0]++
}

// recentlyExpired returns how many tasks have expired in this minute and the four before it.
func (s *stats) recentlyExpired(now int64) (n int64) {
	s.turnExpired(now)
	for _, each := range s.expired {
		n += int64(each)
	}
	return n
}

func (s *stats) turnExpired(now int64) {
	minute := now / int64(time.Minute)
	if by := min(minute-s.expiredIn, int64(len(s.expired))); by > 0 {
		copy(s.expired[by:], s.expired[:])
		clear(s.expired[:by])
		s.expiredIn = minute
	}
}

// countPriority counts an event for its priority only. The caller also calls count, once for many tasks.
func (s *stats) countPriority(now int64, priority uint8, what stat, n int) {
	s.turn(now)
	s.priorities[s.slot][priority][what] += int64(n)
}

func (s *stats) position() {
	s.slot = int(s.current % statBuckets)
	s.ends = (s.current + 1) * statBucket
}

// turn moves on to the bucket of now, and clears it and those in between.
func (s *stats) turn(now int64) {
	if now < s.ends {
		return
	}
	for n := now / statBucket; s.current < n; {
		// After a long silence, clearing each bucket once is enough.
		if n-s.current > statBuckets {
			s.current = n - statBuckets
		}
		s.current++
		s.position()
		s.buckets[s.slot] = [NumStats]int64{}
		s.priorities[s.slot] = [rows.MaxPriority + 1][numPriorityStats]int64{}
	}
}

// rate returns the events per second over the last 30 s, or since the start.
func (s *stats) rate(now int64, what stat) float64 {
	s.turn(now)
	var n int64
	for i := range s.buckets {
		n += s.buckets[i][what]
	}
	return float64(n) / s.seconds(now)
}

// steady returns how many events there would have been in 30 s if all buckets that are over were like the middle one.
// A burst falls into one or two of them, and so does not count.
func (s *stats) steady(now int64, what stat) int64 {
	s.turn(now)
	var over [statBuckets - 1]int64
	for i := range over {
		over[i] = s.buckets[(s.slot+1+i)%statBuckets][what]
	}
	slices.Sort(over[:])
	return over[len(over)/2] * statBuckets
}

// priorityRates is like rate, for all stats of a priority.
func (s *stats) priorityRates(now int64, priority uint8) (rates [numPriorityStats]float64) {
	s.turn(now)
	for i := range s.priorities {
		for what, n := range s.priorities[i][priority] {
			rates[what] += float64(n)
		}
	}
	for what := range rates {
		rates[what] /= s.seconds(now)
	}
	return rates
}

// seconds returns the time that the buckets cover.
func (s *stats) seconds(now int64) float64 {
	// The newest bucket has only just begun. And right after the start, dividing by a tiny time would make a single
	// event look like a high rate.
	window := int64(statBuckets-1)*statBucket + now%statBucket
	window = max(min(window, now-s.started), int64(time.Second))
	return float64(window) / 1e9
}

// share returns which part of the events b over the last 30 s the events a are, 0 to 1.
func (s *stats) share(now int64, a, b stat) float64 {
	if d := s.rate(now, b); d > 0 {
		return min(s.rate(now, a)/d, 1)
	}
	return 0
}
