package scaling

import (
	"math"
	"slices"
	"time"
)

// buckets is into how many parts a window is divided.
const buckets = 10

// window counts events over a length of time, in ten closed buckets and an open one.
type window struct {
	length  time.Duration
	since   int64 // when counting began
	open    int64 // number of the open bucket; bucket i begins at i × length/10
	counts  [buckets + 1]float64
	started bool
}

func (w *window) step() int64 { return int64(w.length) / buckets }

// spread counts n events that came evenly between two times. Time that went back counts as no time.
func (w *window) spread(from, to int64, n float64) {
	w.turn(to)
	if to <= from {
		w.counts[mod(w.open)] += n
		return
	}
	step := w.step()
	for b := max(floorDiv(from, step), w.open-buckets); b <= w.open; b++ {
		if part := min(to, (b+1)*step) - max(from, b*step); part > 0 {
			w.counts[mod(b)] += n * float64(part) / float64(to-from)
		}
	}
}

func (w *window) turn(now int64) {
	b := floorDiv(now, w.step())
	if !w.started {
		w.started, w.open, w.since = true, b, now
		return
	}
	for n := 0; w.open < b; n++ {
		if n > buckets { // all are empty by now
			w.open = b
			break
		}
		w.open++
		w.counts[mod(w.open)] = 0
	}
}

// rate is the mean per second over the closed buckets; not ok until the whole window
// has been observed.
func (w *window) rate(now int64) (perSecond float64, ok bool) {
	if !w.started {
		return 0, false
	}
	w.turn(now)
	if (w.open-buckets)*w.step() < w.since {
		return 0, false
	}
	sum := 0.0
	for i, n := range w.counts {
		if i != mod(w.open) {
			sum += n
		}
	}
	return sum / (float64(buckets*w.step()) / 1e9), true
}

func mod(b int64) int { return int((b%(buckets+1) + buckets + 1) % (buckets + 1)) }

func floorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}
	return q
}

// rates follows the rate of adds over windows of several lengths.
type rates []*window

// keep returns the rates for some rules, whose windows are made at least so long. What was observed stays.
func (r rates) keep(rules []Rule, least time.Duration, now int64) (kept rates) {
	for _, rule := range rules {
		length := max(rule.Window, least)
		if kept.find(length) != nil {
			continue
		}
		w := r.find(length)
		if w == nil {
			w = &window{length: length}
			w.turn(now)
		}
		kept = append(kept, w)
	}
	return kept
}

func (r rates) find(length time.Duration) *window {
	for _, w := range r {
		if w.length == length {
			return w
		}
	}
	return nil
}

func (r rates) spread(from, to int64, n float64) {
	for _, w := range r {
		w.spread(from, to, n)
	}
}

// observed reports whether every window has been observed in full.
func (r rates) observed(now int64) bool {
	return !slices.ContainsFunc(r, func(w *window) bool { _, ok := w.rate(now); return !ok })
}

func partitionsFor(rate, each float64) int32 {
	return int32(math.Min(math.Round(rate/each), MaxPartitions))
}
