package lag

import (
	"cmp"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// harmTime is the time whose failed attempts count as harm, at their present rate.
const harmTime = 10 * time.Minute

// Rank is what decides the place of a queue on a list.
type Rank struct {
	Name string
	// Unreached is true if nothing else is known.
	Unreached bool
	Behind    bool
	Cause     Cause
	// Harm is what the function Harm returns.
	Harm int64
	// Dead is the number of dead tasks.
	Dead int64
	Age  time.Duration
	// Rate is the sum of the tasks that are added and completed per second.
	Rate float64
}

// Harm estimates how many tasks suffer in a queue, so that different troubles can be compared. It is 0 without trouble.
//
// A late task counts once, and once more for each tenfold of a minute that the oldest has waited. Failures count by the
// share of the attempts that fail, because a retry makes up for a rare one. Tasks that have died within the last hour count
// in full, and older ones only while failures go on.
func Harm(s *State, e *Explanation) int64 {
	harm := 0.0
	switch {
	case e.Behind:
		harm = float64(max(s.Ready+s.Held, 1)) * (1 + math.Log10(max(s.Age.Minutes(), 1)))
	case e.Cause == BackingOff:
		harm = float64(max(s.Ready, 1))
	case e.Cause == Retrying:
		harm = float64(s.Retrying)
	case e.Cause == Stalled, e.Cause == Blocked, e.Cause == Expired:
		harm = float64(max(s.Ready+s.Leased+s.Held+s.Expired, 1))
	}
	failures := 0.0
	if e.Cause == Failures || finding.Has(e.Findings, finding.AttemptsFailing) {
		share := 1.0 // In an outage, all tasks may be waiting for their retries.
		if e.FailRate > 0 {
			share = e.FailRate / (e.FailRate + e.CompleteRate)
		}
		failures = max(share*(e.FailRate*harmTime.Seconds()+float64(s.Retrying+s.Dead)), 1)
	}
	return int64(math.Round(harm + max(failures, float64(e.Died))))
}

// Compare orders queues that cannot be reached first; then those in trouble, by their harm; then those with the most dead tasks;
// then those with waiting tasks; then the busiest.
func Compare(a, b Rank) int {
	class := func(r Rank) int {
		switch {
		case r.Unreached:
			return 0
		case r.Behind, r.Harm > 0:
			return 1
		case r.Dead > 0:
			return 2
		case r.Cause > None:
			return 3
		}
		return 4
	}
	late := func(r Rank) time.Duration {
		if r.Behind {
			return r.Age
		}
		return 0
	}
	return cmp.Or(cmp.Compare(class(a), class(b)), cmp.Compare(b.Harm, a.Harm), cmp.Compare(late(b), late(a)),
		cmp.Compare(b.Dead, a.Dead), cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Name, b.Name))
}
