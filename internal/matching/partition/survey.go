package partition

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Survey returns what a forecast needs and only the owner knows. It is answered at once.
type Survey struct {
	Request
	// Kind is the one for which the workers are to be checked.
	Kind string
	// Leases bounds Activity.Leases, and Workers bounds Activity.Workers.
	Leases, Workers int

	Activity meter.Activity // result
	Drift    int64          // result: how far the wall clock is ahead of the partition's
}

func (r *Survey) step(c *Partition) { c.survey(r) }

const (
	// arrivesWithin is the longest delay with which a task counts as an arrival.
	arrivesWithin = int64(time.Minute)
	// presentFor is for how long a worker without a poll or a lease is taken to be between two polls.
	presentFor = int64(5 * time.Second)
	// surveyedItems bounds the workers that are found by their leases, and surveyedKeys the fairness keys whose tokens are
	// reported.
	surveyedItems = 10_000
	surveyedKeys  = 64
	// surveyedKinds bounds Activity.Refused, and lingersAfter is the age from which tasks count there.
	surveyedKinds = 16
	lingersAfter  = int64(time.Second)
)

func (c *Partition) survey(s *Survey) {
	a := &s.Activity
	s.Drift = c.drift
	c.meter.Report(c.now, a)
	c.surveyWorkers(s)
	c.surveyRefused(a)
	for _, l := range c.leases.heap[:min(c.leases.len(), s.Leases)] {
		// Only the place of a first lease tells its priority. For a task with a key, the lane does.
		priority := l.Loc.Priority
		if priority == 0 && l.Constraints != nil {
			priority = l.Constraints.Lane
		}
		if priority == 0 {
			priority = rows.DefaultPriority
		}
		lease := meter.Lease{Seq: l.seq, Age: time.Duration(c.ranFor(l)).Seconds(), Key: l.Constraints.GetKey(), Priority: priority}
		if c.silenceOf(l) > 0 {
			lease.Stuck = c.leftOf(l).Seconds()
		} else {
			lease.Unheard = c.unheardOf(l).Seconds()
		}
		a.Leases = append(a.Leases, lease)
	}
	// The rate of the last seconds is what the workers can do only if they had tasks for all of that time.
	if oldest := c.ready.Oldest(); oldest != 0 && c.wall-oldest > 2*statBucket {
		a.Behind = true
	}
	a.Finished, a.FinishedIn = c.stats.lately(c.now)
	c.surveyTokens(a)
	c.answerNow(s, nil)
}

// surveyWorkers finds the workers that are there, and how many tasks their polls ask for.
func (c *Partition) surveyWorkers(s *Survey) {
	a := &s.Activity
	for _, list := range [...]*pollList{&c.pollers, &c.fwd.away} {
		for p := list.first; p != nil; p = p.next {
			// A poll that was forwarded here is counted where it came from.
			if p.Origin == FromWorker {
				a.Asked += int64(p.Max)
			}
		}
	}
	present := map[string]bool{}
	for _, l := range c.leases.heap {
		if c.silenceOf(l) > 0 {
			a.Silent++
			continue
		}
		if d := c.unheardOf(l); d > 0 {
			a.Unheard.Add(lag.Unheard{Tasks: 1, For: d})
		}
		if len(present) < surveyedItems && !l.Restored() {
			present[l.Identity] = true
		}
	}
	for identity, r := range c.history.All {
		here := present[identity] || r.Waiting > 0 || c.now-r.Last <= presentFor
		delete(present, identity)
		// A worker that is busy in another partition may have named its kinds only here.
		if kinds := r.Kinds(); here || kinds != nil {
			a.Workers = append(a.Workers, meter.NewWorker(identity, here, kinds != nil, slices.Contains(kinds, s.Kind)))
		}
	}
	for identity := range present {
		a.Workers = append(a.Workers, meter.NewWorker(identity, true, false, false))
	}
	a.Workers = meter.FirstWorkers(a.Workers, s.Workers)
}

// surveyRefused counts the tasks in memory that may be waiting because of their kinds.
func (c *Partition) surveyRefused(a *meter.Activity) {
	q := &c.ready
	if !q.HasFilters() {
		if oldest := q.Oldest(); oldest != 0 && c.wall-oldest >= lingersAfter {
			a.Lingering = int64(q.Len())
		}
		return
	}
	taken := c.history.Lists(c.now - presentFor)
	a.Refused = map[string]int64{}
	c.ready.Lingering(c.wall-lingersAfter, func(t *ready.Task) {
		a.Lingering++
		if kind := rows.BodyKind(t.Body); a.Refused[string(kind)] > 0 ||
			len(a.Refused) < surveyedKinds && !slices.ContainsFunc(taken, func(kinds []string) bool { return ready.HasKind(kinds, t.Body) }) {
			a.Refused[string(kind)]++
		}
	})
}

// surveyTokens reports how far the rate limits are used up.
func (c *Partition) surveyTokens(a *meter.Activity) {
	if l := c.rateLimit; l != nil && l.ledger != nil {
		state := l.ledger.State()
		tokens := min(state.Free+l.rate*time.Duration(c.time()-state.At).Seconds(), max(l.rate, 1))
		a.Tokens = &tokens
	}
	a.KeyTokens = c.ready.KeyTokens(surveyedKeys)
}

// lately returns how many attempts workers have ended in the last 5 to 10 s, and in how many seconds exactly.
func (s *stats) lately(now int64) (n int64, seconds float64) {
	s.turn(now)
	for _, slot := range [...]int{s.slot, (s.slot + statBuckets - 1) % statBuckets} {
		n += s.buckets[slot][StatCompleted] + s.buckets[slot][StatSuspended] + s.buckets[slot][StatFailed]
	}
	return n, time.Duration(min(statBucket+now%statBucket, now-s.started)).Seconds()
}
