package partition

import (
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Hold keeps tasks from being handed out until a time on the wall clock, in unix nanoseconds.
type Hold struct {
	FairKey *string // nil: the whole queue
	Until   int64
}

// holds act through the settings: a queue that is held is paused, and a fairness key has a limit of 0.
type holds struct {
	without *Settings // as they were configured; nil while nothing is held
	next    int64     // when the first one ends
}

// apply returns the settings that are in force at a time.
func (h *holds) apply(q Settings, wall int64) Settings {
	*h = holds{next: rows.Never}
	for _, hold := range q.Holds {
		if hold.Until <= wall {
			continue
		}
		h.next = min(h.next, hold.Until)
		if h.without == nil {
			h.without = new(q)
			q.Keys = maps.Collect(maps.All(q.Keys))
		}
		if key := hold.FairKey; key == nil {
			q.Paused = true
		} else {
			q.Keys[*key] = KeySetting{Weight: q.Keys[*key].Weight, Limit: new(0.0)}
		}
	}
	return q
}

func (c *Partition) endHolds() {
	if c.holds.without != nil && c.holds.next <= c.wall {
		c.configure(*c.holds.without, c.ready.Share())
	}
}

func (c *Partition) holdWake() int64 {
	if c.holds.without == nil {
		return rows.Never
	}
	return min(max(c.holds.next-c.wall, 0), int64(maxSleep))
}

// Holding sums up the holds that are in force. Its times are like Hold.Until, or 0.
type Holding struct {
	// Until is the end of the hold of the whole queue.
	Until int64
	// Keys is the number of fairness keys with holds, of which the last ends at KeysUntil.
	Keys      int
	KeysUntil int64
}

// Holding returns the holds that are in force now.
func (c *Partition) Holding() (h Holding) {
	for _, hold := range c.queue.Holds {
		switch {
		case hold.Until <= c.wall:
		case hold.FairKey == nil:
			h.Until = hold.Until
		default:
			h.Keys++
			h.KeysUntil = max(h.KeysUntil, hold.Until)
		}
	}
	return h
}
