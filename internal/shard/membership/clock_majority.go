package membership

import (
	"slices"
	"time"
)

// Which time a running node decides by. These rules do no I/O and read no clock.

// ClockVerdict says how a node's clock compares with those of the others.
type ClockVerdict int

const (
	// ClockAgrees says that it agrees with a majority, of which the node itself is a part.
	ClockAgrees ClockVerdict = iota
	// ClockWrong says that a majority agrees on another time, which the node uses.
	ClockWrong
	// ClockDisputed says that no majority agrees on a time.
	ClockDisputed
)

const (
	// clockDoubt is how long a new verdict must hold before it counts. After a pause of this node, or a step of all clocks, the
	// times that the others have told are out of date until they tell them again.
	clockDoubt = 2 * time.Second
	// clockNoise is the error of a told time that is not worth a correction.
	clockNoise = 500 * time.Millisecond
)

// timeChoice is a verdict, and how far the machine's clock is ahead of the time to use.
type timeChoice struct {
	verdict ClockVerdict
	ahead   time.Duration
}

// timeKeeper chooses the time.
type timeKeeper struct {
	chosen timeChoice
	// doubted is since when another choice has seemed right, or zero.
	doubted time.Time
}

// observe takes how far the machine's clock is ahead of the time in use, and of each other node's. It reports whether the clock is
// to be set to k.chosen; otherwise the time in use runs on. A node that does not act yet has no reason to trust that time.
func (k *timeKeeper) observe(inUse time.Duration, others []time.Duration, acts bool, now time.Time) (set bool) {
	next := k.choose(inUse, others)
	if acts && (next.verdict != k.chosen.verdict || !near(next.ahead, inUse)) {
		if k.doubted.IsZero() {
			k.doubted = now
		}
		if now.Sub(k.doubted) < clockDoubt {
			return false
		}
	}
	k.doubted = time.Time{}
	k.chosen = next
	return true
}

func (k *timeKeeper) choose(inUse time.Duration, others []time.Duration) timeChoice {
	// That the others have gone makes no clock right. Only somebody who sets it does.
	if len(others) == 0 && k.chosen.ahead != 0 && near(inUse, k.chosen.ahead) {
		return timeChoice{ClockDisputed, inUse}
	}
	all := append([]time.Duration{0}, others...)
	slices.Sort(all)
	median := all[len(all)/2]
	limit := MaxClockError
	if k.chosen.verdict == ClockWrong {
		limit /= 2 // so that a clock at the limit does not change the time again and again
	}
	switch majority := 2*countNear(all, median) > len(all); {
	case majority && median.Abs() <= limit:
		return timeChoice{ClockAgrees, 0}
	case majority && (median-inUse).Abs() <= clockNoise:
		return timeChoice{ClockWrong, inUse}
	case majority:
		return timeChoice{ClockWrong, median}
	case !near(inUse, 0) && countNear(others, inUse) > 0:
		// Of two clocks that have agreed, the one that was set is the suspect.
		return timeChoice{ClockDisputed, inUse}
	}
	return timeChoice{ClockDisputed, 0}
}

func near(a, b time.Duration) bool { return (a - b).Abs() <= MaxClockError }

func countNear(all []time.Duration, to time.Duration) (n int) {
	for _, d := range all {
		if near(d, to) {
			n++
		}
	}
	return n
}
