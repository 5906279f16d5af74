package partition

import (
	"cmp"
	"slices"
	"time"
)

// DescribedLeases limits the lease ages reported per worker.
const DescribedLeases = 24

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

// describeLoads lists the workers of the last hour with what they do. It visits every lease and every poll.
func (c *Partition) describeLoads() []PollerInfo {
	loads := make(map[string]*WorkerLoad, c.history.Len())
	var list []PollerInfo
	for identity, r := range c.history.All {
		finished, failed := c.history.Rates(identity, c.now)
		loads[identity] = &WorkerLoad{FinishRate: finished, FailRate: failed, Lost: int(r.Lost)}
		list = append(list, c.pollerInfo(identity, r, loads[identity]))
	}
	left := 0
	for identity, r := range c.history.Left {
		left++
		loads[identity] = &WorkerLoad{Ended: true}
		list = append(list, c.pollerInfo(identity, r, loads[identity]))
	}
	for _, l := range c.leases.heap {
		if l.Restored() {
			continue
		}
		w := loads[l.Identity]
		if w == nil {
			// Leases outlast the history, which begins anew when the partition is loaded.
			if len(loads)-left >= 2*c.limits.Pollers {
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
