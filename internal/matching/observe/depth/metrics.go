package depth

import (
	"github.com/prometheus/client_golang/prometheus"
)

var (
	labels      = []string{"namespace", "queue"}
	tasksOf     = prometheus.NewDesc("switchyard_matching_tasks", "Tasks of all queues by state: ready, delayed, retrying, held, leased, dead. States without tasks have no series. Exported by only one node per cluster.", append(labels, "state"), nil)
	ageOf       = prometheus.NewDesc("switchyard_matching_backlog_age_seconds", "How long the oldest ready task of a queue has been ready; 0 if there is none.", labels, nil)
	keyAgeOf    = prometheus.NewDesc("switchyard_matching_key_backlog_age_seconds", "How long the oldest task that is held by its key or its group has waited; no series if there is none.", labels, nil)
	pausedOf    = prometheus.NewDesc("switchyard_matching_queue_paused", "1 if a queue with tasks is paused; no series otherwise.", labels, nil)
	lettersOf   = prometheus.NewDesc("switchyard_matching_queue_dead_letters", "1 if a queue with tasks has taken in dead letters, and workers have taken none of them for an hour and never another task; no series otherwise.", labels, nil)
	keptOf      = prometheus.NewDesc("switchyard_matching_kept_tasks", "Ended tasks of a queue that have a result or are kept whole; no series if there are none.", labels, nil)
	keptBytesOf = prometheus.NewDesc("switchyard_matching_kept_completed_bytes", "Size of the ended tasks that a queue keeps, as far as keep_completed_bytes limits it; no series if it keeps nothing.", labels, nil)
	leftOut     = prometheus.NewDesc("switchyard_matching_queues_summed", "Queues with tasks, or kept ones, that are summed up as "+OtherQueues+", because there are more than matching.metric_backlogs.", nil, nil)
	countedAt   = prometheus.NewDesc("switchyard_matching_tasks_counted_timestamp_seconds", "When the tasks of all queues were last counted.", nil, nil)
)

func (m *Monitor) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range [...]*prometheus.Desc{tasksOf, ageOf, keyAgeOf, pausedOf, lettersOf, keptOf, keptBytesOf, leftOut, countedAt} {
		ch <- d
	}
}

func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	last := m.last.Load()
	// Run notices a change a little later, and then two nodes would show the same tasks.
	if last == nil || !m.o.Chosen() {
		return
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	now := m.o.Clock.UnixNano()
	show := func(q *queue) {
		if q.kept > 0 {
			gauge(keptOf, float64(q.kept), q.namespace, q.name)
			gauge(keptBytesOf, float64(q.keptBytes), q.namespace, q.name)
		}
		if q.tasks() == 0 {
			return
		}
		for _, s := range [...]struct {
			name string
			n    int64
		}{{"ready", q.ready}, {"delayed", q.delayed}, {"retrying", q.retrying}, {"held", q.held}, {"leased", q.leased}, {"dead", q.dead}} {
			if s.n > 0 {
				gauge(tasksOf, float64(s.n), q.namespace, q.name, s.name)
			}
		}
		// The age keeps growing between measurements.
		age := int64(0)
		if q.oldest != 0 {
			age = max(now-q.oldest, 0)
		}
		gauge(ageOf, float64(age)/1e9, q.namespace, q.name)
		if q.heldSince != 0 {
			gauge(keyAgeOf, float64(max(now-q.heldSince, 0))/1e9, q.namespace, q.name)
		}
		if q.use.OnlyLetters() {
			gauge(lettersOf, 1, q.namespace, q.name)
		}
		if q.paused {
			gauge(pausedOf, 1, q.namespace, q.name)
		}
	}
	for _, q := range last.queues {
		show(q)
	}
	if last.left > 0 {
		show(&last.others)
	}
	gauge(leftOut, float64(last.left))
	gauge(countedAt, float64(last.at.UnixNano())/1e9)
}
