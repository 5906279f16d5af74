package lag

import (
	"cmp"
	"time"
)

// Rank is what decides the place of a queue on a list.
type Rank struct {
	Name   string
	Behind bool
	Cause  Cause
	Age    time.Duration
	// Rate is the sum of the tasks that are added and completed per second.
	Rate float64
}

// Compare orders queues that are behind first, oldest backlog on top; then failing or stuck ones; then those with waiting
// tasks; then the busiest.
func Compare(a, b Rank) int {
	class := func(r Rank) int {
		switch {
		case r.Behind:
			return 0
		case r.Cause == Failures, r.Cause == Stalled, r.Cause == Blocked, r.Cause == Expired:
			return 1
		case r.Cause > None:
			return 2
		}
		return 3
	}
	if order := cmp.Compare(class(a), class(b)); order != 0 {
		return order
	}
	if a.Behind && a.Age != b.Age {
		return cmp.Compare(b.Age, a.Age)
	}
	return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Name, b.Name))
}
