package ready

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Throttle divides the ready tasks by whether more workers could start them sooner. Unlike the state of a token bucket,
// it does not depend on the moment at which one looks.
type Throttle struct {
	// Tasks are lined up behind the rate limits of their fairness keys. Others are the remaining ready tasks.
	Tasks, Others int64
	// Rate is the partition's even part of the limits of these keys, in tasks per second. ForGood says that one is 0.
	Rate    float64
	ForGood bool
}

// Throttle divides the given number of ready tasks. It visits every fairness key in memory, if keys have limits.
func (q *Queue) Throttle(ready int64) Throttle {
	if !q.rates.limitKeys() {
		return Throttle{Others: ready}
	}
	var t Throttle
	var inMemory int
	counted := map[string]bool{}
	for i := range q.lanes {
		q.lanes[i].each(func(k *keyQueue) {
			rate, limited := q.rates.ofKey(k.key, k.weight)
			n := k.fresh + len(k.due)
			// The limit is no obstacle to a few tasks that it lets through soon.
			if !limited || !k.hasGap && (n == 0 || rate > 0 && n <= roomAt(rate)) {
				return
			}
			inMemory += n
			// The priorities of a key share its limit.
			if !counted[k.key] {
				counted[k.key] = true
				t.Rate, t.ForGood = t.Rate+rate/q.rates.part()*q.rates.share, t.ForGood || rate == 0
			}
		})
	}
	if len(counted) == 0 {
		return Throttle{Others: ready}
	}
	// Of the tasks in the store, those in gaps are known to have limits. The rest are taken to be like those in memory.
	t.Tasks = q.InGaps()
	if q.Len() > 0 {
		t.Tasks += int64(float64(ready-t.Tasks) * min(float64(inMemory)/float64(q.Len()), 1))
	}
	t.Others = max(ready-t.Tasks, 0)
	return t
}

// InGaps returns how many tasks are only in the store because their keys have limits, or 0 if that is not known.
func (q *Queue) InGaps() int64 {
	if q.win.readTo != rows.EndPosition || len(q.gaps) == 0 {
		return 0
	}
	return max(q.meta.Counts.Fresh-int64(q.fresh), 0)
}
