package trend

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var wantedOf = prometheus.NewDesc("switchyard_matching_workers_wanted",
	"Workers that a queue should have, for autoscalers. Queues without tasks or workers have no series. Exported by only one node per cluster.",
	[]string{"namespace", "queue"}, nil)

var silentOf = prometheus.NewDesc("switchyard_matching_silent_tasks",
	"Leased tasks whose workers give no sign of life. Queues without any have no series. Exported by only one node per cluster.",
	[]string{"namespace", "queue"}, nil)

var unhandledOf = prometheus.NewDesc("switchyard_matching_unhandled_tasks",
	"Ready tasks of kinds that none of a queue's running workers takes; a lower bound. Queues without any have no series. Exported by only one node per cluster.",
	[]string{"namespace", "queue"}, nil)

func (r *Recorder) Describe(ch chan<- *prometheus.Desc) {
	ch <- wantedOf
	ch <- silentOf
	ch <- unhandledOf
}

// sample is the value of a gauge for one queue.
type sample struct {
	Name
	value int32
}

func (r *Recorder) Collect(ch chan<- prometheus.Metric) {
	var wanted, silent, unhandled []sample
	r.mu.Lock()
	if r.o.OwnsHome() && !r.judged.IsZero() {
		for name, ring := range r.book.rings {
			// A queue that is newer than the last tick has no verdict yet. One that still has workers needs its 0, or
			// an autoscaler might keep them.
			if ring.inUse {
				wanted = append(wanted, sample{name, int32(min(ring.wanted.value(), math.MaxInt32))})
			}
			if n := r.book.unhandled[name]; n > 0 && !ring.count.Paused {
				unhandled = append(unhandled, sample{name, n})
			}
			if n := r.book.silent[name]; n > 0 {
				silent = append(silent, sample{name, n})
			}
		}
	}
	r.mu.Unlock()
	r.export(ch, wantedOf, wanted)
	r.export(ch, silentOf, silent)
	r.export(ch, unhandledOf, unhandled)
}

// export sends the largest samples of a gauge, and the sum of the others.
func (r *Recorder) export(ch chan<- prometheus.Metric, gauge *prometheus.Desc, all []sample) {
	if limit := r.o.MetricQueues; len(all) > limit {
		// Breaking ties by name keeps the selection stable.
		slices.SortFunc(all, func(a, b sample) int {
			return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Queue, b.Queue))
		})
		rest := 0.0
		for _, s := range all[limit:] {
			rest += float64(s.value)
		}
		ch <- prometheus.MustNewConstMetric(gauge, prometheus.GaugeValue, rest, r.o.Other, r.o.Other)
		all = all[:limit]
	}
	for _, s := range all {
		ch <- prometheus.MustNewConstMetric(gauge, prometheus.GaugeValue, float64(s.value), s.Namespace, s.Queue)
	}
}
