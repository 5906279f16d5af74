package history

import (
	"cmp"
	"math"
)

// Rules about several tasks compare the earliest moment at which something may have happened to one task with the
// latest moment at which something happened to another. They assume that a task does not die of expired leases.

// never is the moment of what cannot have happened.
const never = int64(math.MaxInt64)

// spec returns the first add of the task, which says how it relates to others. Without one, the record is empty.
func (t *task) spec() *Record {
	first := &Record{Start: never}
	for _, a := range t.adds {
		if a.Outcome != Refused && a.Start < first.Start {
			first = a
		}
	}
	return first
}

// existed returns a moment by which the task had certainly been added.
func (t *task) existed() int64 {
	_, at := t.firstAdd()
	for _, l := range t.leases {
		at = min(at, l.End)
	}
	return at
}

// firstSent returns when the first of the requests that were not refused was sent.
func firstSent(records []*Record) int64 {
	at := never
	for _, r := range records {
		if r.Outcome != Refused {
			at = min(at, r.Start)
		}
	}
	return at
}

// results returns the results of all leases for which is returns true.
func (t *task) results(is func(*Record) bool) (found []*Record) {
	for _, l := range t.leases {
		for _, r := range l.ends {
			if is(r) {
				found = append(found, r)
			}
		}
	}
	return found
}

func (t *task) mayComplete() int64 {
	return firstSent(t.results(func(r *Record) bool { return r.Op == Complete }))
}

func (r *Record) mayKill() bool { return r.Op == Fail && (r.Dead || r.Outcome == Unknown) }

func (t *task) mayDie() int64 {
	// No client sees when a task dies of its dependencies.
	if s := t.spec(); len(t.leases) == 0 && (len(s.After) > 0 || s.BatchSize != 0) {
		return s.Start
	}
	return firstSent(t.results((*Record).mayKill))
}

// mayVanish returns the earliest moment at which the task can have been cancelled, purged, dropped or superseded, or have expired.
func (c *checker) mayVanish(t *task) int64 {
	at := min(firstSent(t.cancels), firstSent(c.whole[Purge]), firstSent(c.whole[Drop]), cmp.Or(t.outdated, never))
	if s := t.spec(); c.mayHaveExpired(t) {
		at = min(at, s.Start+s.TimeToLive-c.slack)
	}
	return at
}

// mayFail returns the earliest moment at which the task can have ended without success.
func (c *checker) mayFail(t *task) int64 { return min(t.mayDie(), c.mayVanish(t)) }

// groupBy groups tasks by something that their adds say, and leaves out those for which it is empty.
func groupBy(tasks []*task, name func(spec *Record) string) map[string][]*task {
	groups := map[string][]*task{}
	for _, t := range tasks {
		if n := name(t.spec()); n != "" {
			groups[n] = append(groups[n], t)
		}
	}
	return groups
}

// sameRequest reports whether two records are parts of one request.
func sameRequest(a, b *Record) bool {
	return a.Client == b.Client && a.Start == b.Start && a.End == b.End
}
