package trend

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var wantedOf = prometheus.NewDesc("switchyard_matching_workers_wanted",
	"Workers that a queue should have, for autoscalers. Queues without tasks or workers have no series. Exported by only one node per cluster.",
	[]string{"namespace", "queue"}, nil)

// Describe implements prometheus.Collector.
func (r *Recorder) Describe(ch chan<- *prometheus.Desc) { ch <- wantedOf }

// Collect implements prometheus.Collector.
func (r *Recorder) Collect(ch chan<- prometheus.Metric) {
	type series struct {
		Name
		wanted int32
	}
	var all []series
	r.mu.Lock()
	if r.o.Keeper() && !r.judged.IsZero() {
		for name, ring := range r.book.rings {
			// A queue that is newer than the last tick has no verdict yet. One that still has workers needs its 0, or
			// an autoscaler might keep them.
			if ring.inUse {
				all = append(all, series{name, ring.wanted})
			}
		}
	}
	r.mu.Unlock()
	if limit := r.o.MetricQueues; len(all) > limit {
		// Going by name among equals keeps the same queues each time.
		slices.SortFunc(all, func(a, b series) int {
			return cmp.Or(cmp.Compare(b.wanted, a.wanted), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Queue, b.Queue))
		})
		rest := 0.0
		for _, s := range all[limit:] {
			rest += float64(s.wanted)
		}
		ch <- prometheus.MustNewConstMetric(wantedOf, prometheus.GaugeValue, rest, r.o.Other, r.o.Other)
		all = all[:limit]
	}
	for _, s := range all {
		ch <- prometheus.MustNewConstMetric(wantedOf, prometheus.GaugeValue, float64(s.wanted), s.Namespace, s.Queue)
	}
}
