package partition

import (
	"cmp"
	"slices"
	"time"
)

// DescribedLeases limits the lease ages reported per worker.
const DescribedLeases = 24

const (
	// goneTTL is how long the history remembers a worker after its last poll, as long as there is room.
	goneTTL = int64(time.Hour)
	// finishBucket is the length of the two buckets in which a worker's finished attempts are counted.
	finishBucket = int64(20 * time.Second)
)

// WorkerLoad describes what one worker does on a partition.
type WorkerLoad struct {
	// Held is how many tasks it holds, and Free how many more its waiting polls ask for.
	Held, Free int
	// HeldFor has the ages of its DescribedLeases oldest leases, longest first.
	HeldFor []time.Duration
	// FinishRate is how many attempts it completes or fails in a second, and FailRate how many of them it fails.
	FinishRate, FailRate float64
	// Lost is how many of its leases have expired since it last polled.
	Lost int
	// Ended says that its polls were ended, and that it has not polled since.
	Ended bool
	// Silent is for how many of the tasks that it holds it is silent.
	Silent int
}

// finishes counts the attempts that a worker has ended.
type finishes struct {
	since         int64 // when the counting began
	bucket        int64 // the time of current, divided by finishBucket
	last, current int32
}

func (f *finishes) turn(now int64) {
	switch bucket := now / finishBucket; bucket {
	case f.bucket:
	case f.bucket + 1:
		f.bucket, f.last, f.current = bucket, f.current, 0
	default:
		f.bucket, f.last, f.current = bucket, 0, 0
	}
}

func (f *finishes) rate(now int64) float64 {
	f.turn(now)
	window := max(min(finishBucket+now%finishBucket, now-f.since), int64(time.Second))
	return float64(f.last+f.current) / time.Duration(window).Seconds()
}

// finished records that a worker has completed or failed an attempt.
func (h *pollerHistory) finished(identity string, now int64, failed bool) {
	if r := h.by[identity]; r != nil {
		r.finishes.turn(now)
		r.finishes.current++
		if failed {
			r.failures.turn(now)
			r.failures.current++
		}
		r.finishedAt = now
	}
}

// describeLoads lists the workers of the last hour with what they do. It visits every lease and every poll.
func (c *Partition) describeLoads() []PollerInfo {
	loads := make(map[string]*WorkerLoad, len(c.history.by))
	var list []PollerInfo
	for identity, r := range c.history.by {
		loads[identity] = &WorkerLoad{FinishRate: r.finishes.rate(c.now), FailRate: r.failures.rate(c.now), Lost: int(r.lost)}
		list = append(list, c.pollerInfo(identity, r, loads[identity]))
	}
	for identity, last := range c.history.left {
		loads[identity] = &WorkerLoad{Ended: true}
		list = append(list, c.pollerInfo(identity, &pollerRecord{last: last}, loads[identity]))
	}
	for _, l := range c.leases.heap {
		w := loads[l.Identity]
		if w == nil {
			// Leases outlast the history, which begins anew when the partition is loaded.
			if len(loads)-len(c.history.left) >= 2*c.limits.Pollers {
				continue
			}
			w = &WorkerLoad{}
			loads[l.Identity], list = w, append(list, PollerInfo{Identity: l.Identity, Load: w})
		}
		w.hold(time.Duration(c.ranFor(l)))
		if c.silenceOf(l) > 0 {
			w.Silent++
		}
	}
	for _, polls := range [...]*pollList{&c.pollers, &c.fwd.away} {
		for p := polls.first; p != nil; p = p.next {
			// A forwarded poll counts at the partition that the worker polled.
			if w := loads[p.Identity]; w != nil && p.Origin == FromWorker {
				w.Free += p.room()
			}
		}
	}
	return list
}

func (w *WorkerLoad) hold(age time.Duration) {
	w.Held++
	i, _ := slices.BinarySearchFunc(w.HeldFor, age, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	if i < DescribedLeases {
		w.HeldFor = slices.Insert(w.HeldFor[:min(len(w.HeldFor), DescribedLeases-1)], i, age)
	}
}

// held is Held, or 0 without a load.
func (w *WorkerLoad) held() int {
	if w == nil {
		return 0
	}
	return w.Held
}
