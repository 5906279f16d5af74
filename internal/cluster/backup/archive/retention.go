package archive

import (
	"slices"
	"time"
)

// suspectGap is a time between backups that is more likely a jump of the clock than a schedule.
const suspectGap = 8 * 24 * time.Hour

// Retention says which backups a prune removes.
type Retention struct {
	// Remove are the IDs of backups to remove in any case.
	Remove []string
	// If Last is positive, all others are removed too, except the last so many of each store and those made Within some time of Now.
	Last   int
	Within time.Duration
	Now    time.Time

	reading []string // the IDs of backups that stay because they are being read
}

// since returns the time after which backups are young. A leap of the clock would make all of them old at once, so it counts only
// when two backups have confirmed it.
func (r Retention) since(times []time.Time) (_ time.Time, leapt bool) {
	if n := len(times); r.Within > 0 && n > 1 && r.Now.Sub(times[n-2]) > max(r.Within, suspectGap) {
		return times[n-2].Add(-r.Within), true
	}
	return r.Now.Add(-r.Within), false
}

// split returns the backups to keep and to remove. Each store counts by itself, so that the nightly backups of a new,
// empty cluster cannot push out those that are waiting to be restored.
func (r Retention) split(all []Entry) (keep, remove []Entry) {
	stores := Stores(all)
	times := plausibleTimes(all, r.Now)
	since, _ := r.since(times)
	later := map[*Manifest]int{}
	for i, e := range slices.Backward(all) {
		removed := slices.Contains(r.Remove, e.ID)
		if m := e.Manifest; m != nil && !removed {
			store := stores[m.Origin()]
			later[store]++
			young := r.Within > 0 && times[i].After(since)
			// A backup that a restore has skipped has tasks that no later one has.
			needed := store.Succeeds[m.Origin()].Skipped == e.ID || slices.Contains(r.reading, e.ID)
			removed = r.Last > 0 && later[store] > r.Last && !young && !needed
		}
		if removed {
			remove = append(remove, e)
		} else {
			keep = append(keep, e)
		}
	}
	slices.Reverse(keep)
	slices.Reverse(remove)
	return keep, remove
}

// plausibleTimes returns the times of backups, which are in order. One from the future gets that of the next, and one that
// seems older than the previous one gets that one's.
func plausibleTimes(all []Entry, now time.Time) []time.Time {
	times := make([]time.Time, len(all))
	next := now
	for i, e := range slices.Backward(all) {
		if !e.time().After(now) {
			next = e.time()
		}
		times[i] = next
	}
	for i := 1; i < len(times); i++ {
		if times[i].Before(times[i-1]) {
			times[i] = times[i-1]
		}
	}
	return times
}
