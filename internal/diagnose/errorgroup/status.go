package errorgroup

import (
	"slices"
	"time"
)

// Status says whether a group needs attention. The numbers are those of ErrorStatus in the API, and put the most
// urgent first.
type Status int32

// The statuses.
const (
	Failing Status = iota + 1
	Quiet
	Resolved
	Ignored
)

// A group is quiet when no failure has come for quietGaps times the usual gap between its failures, but for no less than
// minQuiet and no more than maxQuiet. While some of its tasks have attempts left, a silence may only be their backoff, and
// the least is retryQuiet.
const (
	quietGaps  = 10
	minQuiet   = int64(time.Minute)
	retryQuiet = int64(time.Hour)
	maxQuiet   = int64(24 * time.Hour)
)

// rhythm has the times of the latest failures of a group, the newest first.
type rhythm struct {
	at [10]int64
	n  int
}

func (r *rhythm) add(at int64) {
	i := 0
	for i < r.n && r.at[i] > at {
		i++
	}
	if i < len(r.at) {
		copy(r.at[i+1:], r.at[i:])
		r.at[i], r.n = at, min(r.n+1, len(r.at))
	}
}

// gap returns the median time between the failures, so that tasks from last week do not make today's burst look slow.
func (r *rhythm) gap() int64 {
	if r.n < 2 {
		return 0
	}
	gaps := make([]int64, r.n-1)
	for i := range gaps {
		gaps[i] = r.at[i] - r.at[i+1]
	}
	slices.Sort(gaps)
	return gaps[(len(gaps)-1)/2]
}

// Mark is what an operator has said about a group. The zero value is no mark.
type Mark struct {
	Status Status // Resolved or Ignored
	At     int64  // unix nanoseconds
}

// Status returns the status of the group at now, in unix nanoseconds. cameBack is true if it has failed again after it was
// resolved. Comparing the times here spares every failure from having to look for a mark and remove it.
func (g *Group[T]) Status(mark Mark, now int64) (s Status, cameBack bool) {
	cameBack = mark.Status == Resolved && g.Newest.At > mark.At
	if mark.Status != 0 && !cameBack {
		return mark.Status, false
	}
	least := minQuiet
	if g.Retrying > 0 {
		least = retryQuiet
	}
	if now-g.Newest.At >= max(least, quietGaps*min(g.latest.gap(), maxQuiet/quietGaps)) {
		return Quiet, cameBack
	}
	return Failing, cameBack
}
