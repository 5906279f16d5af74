package partition

import "time"

// BucketBounds are the upper bounds in a Histogram. A task may take milliseconds or hours, and each bucket is a series for each
// queue, so they are few and wide.
var BucketBounds = [...]time.Duration{
	5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 10 * time.Second, 30 * time.Second,
	time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 6 * time.Hour, 24 * time.Hour,
}

// Histogram counts durations. The zero value is empty.
type Histogram struct {
	// Buckets has the durations up to and including each of BucketBounds that are in no earlier bucket, and then the rest.
	Buckets [len(BucketBounds) + 1]uint64
	Count   uint64
	Sum     float64 // nanoseconds; the waits of a large backlog would overflow an integer
}

// observe counts a duration in nanoseconds. One that is negative, because clocks differ, counts as 0.
func (h *Histogram) observe(d int64) {
	i := 0
	for i < len(BucketBounds) && d > int64(BucketBounds[i]) {
		i++
	}
	h.Buckets[i]++
	h.Count++
	h.Sum += float64(max(d, 0))
}

// MoveTo adds h to another histogram, and empties it.
func (h *Histogram) MoveTo(to *Histogram) {
	if h.Count == 0 {
		return
	}
	for i, n := range &h.Buckets {
		to.Buckets[i] += n
	}
	to.Count += h.Count
	to.Sum += h.Sum
	*h = Histogram{}
}

// Measures are what a partition has measured for metrics since its runner last emptied them. They belong to one
// goroutine, so a task costs a few additions.
type Measures struct {
	// Wait is from when a task became ready to its lease, and Run from there to its completion or failure.
	Wait, Run Histogram
	// KindRuns is Run for each kind that has had one. The kind is empty if it is not known.
	KindRuns []KindRuns
	// LongestWait is the longest of those waits, in nanoseconds.
	LongestWait int64
	// Failures counts failed attempts and expired leases by the kind of the task. The kind is empty if it is not known.
	Failures map[string]int64
}

// KindRuns has the run times of a kind.
type KindRuns struct {
	Kind string
	Histogram
}

func (m *Measures) ran(kind string, d int64) {
	m.Run.observe(d)
	m.runsOf(kind).observe(d)
}

// runsOf searches a list, because one turn has few kinds.
func (m *Measures) runsOf(kind string) *Histogram {
	for i := range m.KindRuns {
		if m.KindRuns[i].Kind == kind {
			return &m.KindRuns[i].Histogram
		}
	}
	if len(m.KindRuns) >= measuredKinds && kind != "" {
		return m.runsOf("")
	}
	m.KindRuns = append(m.KindRuns, KindRuns{Kind: kind})
	return &m.KindRuns[len(m.KindRuns)-1].Histogram
}

// measuredKinds bounds Measures.Failures and KindRuns, because producers choose the kinds.
const measuredKinds = 64

func (m *Measures) failed(kind string) {
	if m.Failures == nil {
		m.Failures = map[string]int64{}
	}
	if len(m.Failures) >= measuredKinds && m.Failures[kind] == 0 {
		kind = ""
	}
	m.Failures[kind]++
}

// rateLimited reports whether a rate limit keeps ready tasks from workers.
func (c *Partition) rateLimited() bool {
	if c.waitsForLimit() {
		return true
	}
	// Without a worker, no turn would notice that the limit has ceased to be the cause; see wake.
	if c.queue.Paused || c.pollers.n == 0 && !c.fwd.hasParent && c.leases.len() == 0 {
		return false
	}
	if at, limited := c.ready.LimitedUntil(); !limited || at <= c.now {
		return false
	}
	// If tasks of other keys wait for a worker at the same time, the majority decides.
	return c.ready.Peek() == nil || c.ready.InGaps() > int64(c.ready.Len())
}
