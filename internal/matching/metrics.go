package matching

import (
	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/scaling"
)

// metrics are the engine's Prometheus metrics. A partition's own are told from its
// goroutine, as what has changed since the last time, so that they cost nothing per
// task. How many tasks there are is measured by package depth.
type metrics struct {
	queues     queueSeries
	events     *prometheus.CounterVec
	polls      *prometheus.GaugeVec
	batchOps   prometheus.Histogram
	batchBytes prometheus.Histogram
	fires      *prometheus.CounterVec
	fireDelay  prometheus.Histogram
	partitions prometheus.Gauge
	loads      prometheus.Counter
	panics     *prometheus.CounterVec
	forwards   *prometheus.CounterVec
	forces     *prometheus.CounterVec
	scale      *prometheus.GaugeVec
	scales     *prometheus.CounterVec
	noRoom     prometheus.Counter
	messages   *prometheus.CounterVec
	stuck      prometheus.Gauge
}

var statNames = [partition.NumStats]string{
	partition.StatAdded: "added", partition.StatDispatched: "dispatched", partition.StatSyncMatched: "sync_matched", partition.StatCompleted: "completed",
	partition.StatFailed: "failed", partition.StatDead: "dead", partition.StatExpired: "expired", partition.StatLeaseExpired: "lease_expired",
	partition.StatMerged:    "merged",
	partition.StatHeldByKey: "held_by_key",
	partition.StatMoved:     "moved",
	partition.StatSnoozed:   "snoozed",

	partition.StatDependenciesMet: "dependencies_met", partition.StatDependencyFailed: "dependency_failed",
	partition.StatDropped: "dropped", partition.StatDeadRemoved: "dead_removed",
}

// eventQueueFull is not among the stats of a partition, which may refuse a task and then take it after a new census.
const eventQueueFull = "queue_full"

func newMetrics(r prometheus.Registerer, queues int) (*metrics, error) {
	queue := []string{"namespace", "queue"}
	m := &metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_tasks_total",
			Help: "Task events: added, merged, dispatched, sync_matched, completed, failed, dead, expired, lease_expired, held_by_key, dropped, dead_removed, moved, " +
				"dependencies_met, dependency_failed, snoozed, queue_full."}, append(queue, "event")),
		polls: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "switchyard_matching_waiting_polls",
			Help: "Polls that are waiting for a task."}, queue),
		batchOps: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_rows",
			Help: "Rows written or deleted per write.", Buckets: prometheus.ExponentialBuckets(1, 4, 9)}),
		batchBytes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_bytes",
			Help: "Bytes per write.", Buckets: prometheus.ExponentialBuckets(256, 4, 9)}),
		fires: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_schedule_events_total",
			Help: "Events of schedules: fired, skipped or replaced (overlaps), missed (one or more fires dropped), postponed (each try that a full queue, a quota or a failed lookup holds up)."}, append(queue, "event")),
		fireDelay: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_schedule_delay_seconds",
			Help: "How late schedules fire, beyond their jitter.", Buckets: prometheus.ExponentialBuckets(0.01, 4, 9)}),
		partitions: prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_loaded_partitions",
			Help: "Partitions in memory."}),
		loads: prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_partition_loads_total",
			Help: "Partitions loaded into memory."}),
		panics: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_partition_panics_total",
			Help: "Partitions unloaded because of a bug in the server. Check their queue with `switchyard queue repair`."}, queue),
		forwards: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_forwards_total",
			Help: "Calls between the partitions of a queue by kind (poll_parent, offer, poll_child, find_keys, collect_slots, grant_slots) and result (match, none, failed)."}, []string{"kind", "result"}),
		forces: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_force_loads_total",
			Help: "Partitions that a root asked to load, by result: loaded, unnecessary (already in memory), empty (not loaded), failed."}, []string{"result"}),
		scale: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "switchyard_matching_queue_partitions",
			Help: "Partitions of queues with managed scaling: read, write, target, shadow (the target in shadow mode). Only on the node that owns the root."}, append(queue, "count")),
		scales: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_partition_changes_total",
			Help: "Changes of partition counts by managed scaling."}, queue),
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_outbox_messages_total",
			Help: "Messages between partitions by result: delivered, returned (a moved task whose queue is gone), dropped (any other that cannot be delivered)."}, []string{"result"}),
		stuck: prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_outbox_stuck",
			Help: "Destinations to which a partition has been unable to pass tasks or messages for 30 seconds. The log names them."}),
		noRoom: prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_adds_without_room_total",
			Help: "Requests to add tasks that were rejected because the disks of the store are nearly full."}),
	}
	m.queues = queueSeries{limit: queues, by: map[queueName]*shownQueue{}, remove: m.remove}
	if r == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.events, m.polls, m.batchOps, m.batchBytes, m.fires, m.fireDelay, m.partitions, m.loads, m.panics, m.forwards, m.forces, m.scale, m.scales, m.noRoom, m.messages, m.stuck} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// forward counts a call to a neighbour.
func (m *metrics) forward(kind string, match bool, err error) {
	result := "none"
	switch {
	case err != nil:
		result = "failed"
	case match:
		result = "match"
	}
	m.forwards.WithLabelValues(kind, result).Inc()
}

// forced counts a partition that a root asked to load.
func (m *metrics) forced(resp *v1.ForceLoadPartitionResponse, err error) {
	result := "loaded"
	switch {
	case err != nil:
		result = "failed"
	case resp.GetWasLoaded():
		result = "unnecessary"
	case resp.GetEmpty():
		result = "empty"
	}
	m.forces.WithLabelValues(result).Inc()
}

// runnerMetrics are one partition's, looked up once.
type runnerMetrics struct {
	events  [partition.NumStats]prometheus.Counter
	polls   prometheus.Gauge
	told    [partition.NumStats]int64 // events that were counted
	waiting int                       // what the partition has added to polls
	shown   queueName
}

func (m *metrics) loaded(o *runner) {
	m.partitions.Inc()
	m.loads.Inc()
	q := m.queues.enter(queueName{o.id.Namespace, o.id.Queue})
	o.metrics.shown = q
	for i := range o.metrics.events {
		o.metrics.events[i] = m.events.WithLabelValues(q.namespace, q.queue, statNames[i])
	}
	o.metrics.polls = m.polls.WithLabelValues(q.namespace, q.queue)
}

// update tells what has changed. It runs after each turn of the partition's
// goroutine.
func (m *metrics) update(o *runner, now partition.Observation) {
	for i, n := range now.Events {
		if d := n - o.metrics.told[i]; d > 0 {
			o.metrics.events[i].Add(float64(d))
			o.metrics.told[i] = n
		}
	}
	o.waiting.Store(int64(now.Polls + now.Away))
	o.working.Store(now.Working)
	o.leased.Store(now.Counts.Leased > 0)
	o.backlog.Store(now.Counts.Ready)
	o.added.Store(now.Events[partition.StatAdded])
	m.waiting(o, now.Polls)
}

func (m *metrics) waiting(o *runner, polls int) {
	if polls != o.metrics.waiting {
		o.metrics.polls.Add(float64(polls - o.metrics.waiting))
		o.metrics.waiting = polls
	}
}

// unloaded takes the partition's share out of the gauges.
func (m *metrics) unloaded(o *runner) {
	m.partitions.Dec()
	m.waiting(o, 0)
	m.queues.leave(o.metrics.shown, o.engine.monotonic())
}

func (m *metrics) panicked(id routing.Partition) {
	q := m.queues.name(queueName{id.Namespace, id.Queue})
	m.panics.WithLabelValues(q.namespace, q.queue).Inc()
}

func (m *metrics) queueFull(id routing.Partition) {
	q := m.queues.name(queueName{id.Namespace, id.Queue})
	m.events.WithLabelValues(q.namespace, q.queue, eventQueueFull).Inc()
}

// scaled shows a root's managed counts.
func (m *metrics) scaled(o *runner, s *v1.QueueScalingStatus, c scaling.Counts) {
	q := m.queues.name(queueName{o.id.Namespace, o.id.Queue})
	if q == otherQueues { // a sum would say nothing
		return
	}
	for name, n := range map[string]int32{"read": c.Read, "write": c.Write, "target": s.GetTarget(), "shadow": s.GetShadowTarget()} {
		m.scale.WithLabelValues(q.namespace, q.queue, name).Set(float64(n))
	}
}

func (m *metrics) scaleEvent(o *runner) {
	q := m.queues.name(queueName{o.id.Namespace, o.id.Queue})
	m.scales.WithLabelValues(q.namespace, q.queue).Inc()
}

// unscaled takes a root's managed counts away.
func (m *metrics) unscaled(o *runner) {
	m.scale.DeletePartialMatch(prometheus.Labels{"namespace": o.id.Namespace, "queue": o.id.Queue})
}

// remove takes away all that is shown of a queue.
func (m *metrics) remove(q queueName) {
	for _, name := range statNames {
		m.events.DeleteLabelValues(q.namespace, q.queue, name)
	}
	m.events.DeleteLabelValues(q.namespace, q.queue, eventQueueFull)
	m.fires.DeletePartialMatch(prometheus.Labels{"namespace": q.namespace, "queue": q.queue})
	m.polls.DeleteLabelValues(q.namespace, q.queue)
	m.panics.DeleteLabelValues(q.namespace, q.queue)
	m.scales.DeleteLabelValues(q.namespace, q.queue)
	m.scale.DeletePartialMatch(prometheus.Labels{"namespace": q.namespace, "queue": q.queue})
}

func (m *metrics) wrote(b *rows.Batch) {
	m.batchOps.Observe(float64(b.Ops))
	m.batchBytes.Observe(float64(len(b.Args)))
}
