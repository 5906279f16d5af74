package meter

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// Arrivals are counted in periods. The newest is not over, and does not count yet.
	period  = int64(10 * time.Second)
	periods = 7
	// meteredKeys bounds the fairness keys of a priority whose arrivals are counted separately.
	meteredKeys = 16
	// meteredRuns is roughly the number of attempts in the mean run time.
	meteredRuns = 256
	// maxSeconds keeps a run time within an int64 of nanoseconds.
	maxSeconds = 100 * 365 * 24 * 3600
	// Overdue is the multiple of the usual run time beyond which the end of a task cannot be predicted.
	Overdue = 4
)

// Meter measures how long the tasks of a partition run and how fast they arrive. The zero value is ready for use. It
// allocates only for fairness keys.
type Meter struct {
	runs, mean, square float64

	current int64  // the newest period: its time divided by period
	blocked counts // tasks that had to wait for their keys
	plain   [rows.MaxPriority + 1]counts
	keyed   *[rows.MaxPriority + 1]keyedCounts
}

// counts are tasks by period, the newest first.
type counts [periods]int32

type keyedCounts struct {
	keys  map[string]*keyCounts
	mixed counts // keys beyond meteredKeys
}

type keyCounts struct {
	counts
	weight float32
}

// Ran records an attempt that took d nanoseconds.
func (m *Meter) Ran(d int64) {
	// Unlike a rate over the last seconds, this mean also exists for tasks that take hours, and outlasts a pause.
	m.runs = min(m.runs+1, meteredRuns)
	s, share := float64(d)*1e-9, 1/m.runs
	m.mean += (s - m.mean) * share
	m.square += (s*s - m.square) * share
}

// Longest returns a run time in nanoseconds that few attempts exceed. ok is false until enough attempts have ended.
func (m *Meter) Longest() (d int64, ok bool) {
	return int64(min(Longest(m.mean, m.square), maxSeconds) * 1e9), m.runs >= 5
}

// Added records a new task. now is a monotonic clock in nanoseconds. key is the fairness key, and may alias a body. blocked
// is true if the task has to wait for a slot of its key.
func (m *Meter) Added(now int64, priority uint8, key []byte, weight float32, blocked bool) {
	m.turn(now)
	if blocked {
		m.blocked[0]++
	}
	if len(key) == 0 {
		m.plain[priority][0]++
		return
	}
	if m.keyed == nil {
		m.keyed = new([rows.MaxPriority + 1]keyedCounts)
	}
	lane := &m.keyed[priority]
	k := lane.keys[string(key)]
	if k == nil {
		// The first keys to come get the places. Busy keys are the most likely to be among them, and keep theirs.
		if len(lane.keys) >= meteredKeys {
			lane.mixed[0]++
			return
		}
		if lane.keys == nil {
			lane.keys = map[string]*keyCounts{}
		}
		k = &keyCounts{weight: weight}
		lane.keys[string(key)] = k
	}
	k.counts[0]++
}

// turn moves on to the period of now.
func (m *Meter) turn(now int64) {
	by := int(min(now/period-m.current, periods))
	if by <= 0 {
		return
	}
	m.current = now / period
	m.blocked.shift(by)
	for priority := range m.plain {
		m.plain[priority].shift(by)
		if m.keyed != nil {
			lane := &m.keyed[priority]
			lane.mixed.shift(by)
			maps.DeleteFunc(lane.keys, func(_ string, k *keyCounts) bool {
				k.shift(by)
				return k.counts == counts{}
			})
		}
	}
}

func (c *counts) shift(by int) {
	copy(c[by:], c[:])
	clear(c[:by])
}

// usual returns the median of the finished periods.
func (c counts) usual() int64 {
	over := c[1:]
	slices.Sort(over)
	return int64(over[(len(over)-1)/2])
}

// steady returns the tasks per second that can be expected to keep coming. total counts all priorities and keys.
func (c counts) steady(total counts) float64 {
	// A producer that has just added a million tasks is not going to do so every minute. So periods far above the usual
	// do not count, and a few stray tasks only as part of a larger flow.
	usual, usualTotal := c.usual(), total.usual()
	var sum, n int64
	for i := 1; i < periods && usualTotal > 0; i++ {
		if int64(c[i]) <= 3*usual+3 && int64(total[i]) <= 3*usualTotal+3 {
			sum, n = sum+int64(c[i]), n+1
		}
	}
	return float64(sum) / time.Duration(max(n, 1)*period).Seconds()
}

// Report fills in the run time and the arrivals.
func (m *Meter) Report(now int64, a *Activity) {
	m.turn(now)
	a.Runs, a.RunTime, a.RunSquare = m.runs, m.mean, m.square
	var total counts
	m.each(func(_ Arrival, c counts) {
		for i, n := range c {
			total[i] += n
		}
	})
	// A task that waits for its key adds to the work only as fast as earlier ones end, and those are simulated. How many do
	// so changes quickly when keys fall behind, so only the latest periods count.
	free := 1 - (float64(m.blocked[0])+float64(m.blocked[1]))/max(float64(total[0])+float64(total[1]), 1)
	m.each(func(arrival Arrival, c counts) {
		if rate := c.steady(total); rate > 0 {
			arrival.Rate, arrival.Held = free*rate, (1-free)*rate
			a.Arrivals = append(a.Arrivals, arrival)
		}
	})
}

// each calls fn for everything that is counted separately, always in the same order.
func (m *Meter) each(fn func(Arrival, counts)) {
	for priority := range uint8(len(m.plain)) {
		fn(Arrival{Priority: priority, Weight: 1}, m.plain[priority])
		if m.keyed == nil {
			continue
		}
		lane := &m.keyed[priority]
		for _, key := range slices.Sorted(maps.Keys(lane.keys)) {
			fn(Arrival{Priority: priority, Key: key, Weight: float64(lane.keys[key].weight)}, lane.keys[key].counts)
		}
		fn(Arrival{Priority: priority, Mixed: true, Weight: meteredKeys}, lane.mixed)
	}
}

// Longest returns a run time that few attempts exceed, given the mean and the mean square of their run times.
func Longest(mean, square float64) float64 {
	return Overdue * (mean + math.Sqrt(max(square-mean*mean, 0)))
}
