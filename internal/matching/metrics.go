package matching

import (
	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/scaling"
)

// metrics are the engine's Prometheus metrics. Those of single queues are kept by package
// activity, and how many tasks there are is measured by package depth.
type metrics struct {
	queues     *activity.Table
	batchOps   prometheus.Histogram
	batchBytes prometheus.Histogram
	fireDelay  prometheus.Histogram
	partitions prometheus.Gauge
	loads      prometheus.Counter
	forwards   *prometheus.CounterVec
	forces     *prometheus.CounterVec
	scale      *prometheus.GaugeVec
	noRoom     prometheus.Counter
	messages   *prometheus.CounterVec
	stuck      prometheus.Gauge
	operations operationMetrics
}

var statNames = [partition.NumStats]string{
	partition.StatAdded: "added", partition.StatDispatched: "dispatched", partition.StatSyncMatched: "sync_matched", partition.StatCompleted: "completed",
	partition.StatFailed: "failed", partition.StatDead: "dead", partition.StatExpired: "expired", partition.StatLeaseExpired: "lease_expired",
	partition.StatMerged:    "merged",
	partition.StatHeldByKey: "held_by_key",
	partition.StatMoved:     "moved",
	partition.StatSnoozed:   "snoozed",
	partition.StatReleased:  "released",

	partition.StatDependenciesMet: "dependencies_met", partition.StatDependencyFailed: "dependency_failed",
	partition.StatRedriven: "redriven", partition.StatBroughtForward: "brought_forward",
	partition.StatDropped: "dropped", partition.StatDeadRemoved: "dead_removed",
}

func newMetrics(r prometheus.Registerer, queues int, monotonic func() int64) (*metrics, error) {
	m := &metrics{
		batchOps: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_rows",
			Help: "Rows written or deleted per write.", Buckets: prometheus.ExponentialBuckets(1, 4, 9)}),
		batchBytes: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_bytes",
			Help: "Bytes per write.", Buckets: prometheus.ExponentialBuckets(256, 4, 9)}),
		fireDelay: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_schedule_delay_seconds",
			Help: "How late schedules fire, beyond their jitter.", Buckets: prometheus.ExponentialBuckets(0.01, 4, 9)}),
		partitions: prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_loaded_partitions",
			Help: "Partitions in memory."}),
		loads: prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_partition_loads_total",
			Help: "Partitions loaded into memory."}),
		forwards: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_forwards_total",
			Help: "Calls between the partitions of a queue by kind (poll_parent, offer, poll_child, find_keys, collect_slots, grant_slots) and result (match, none, failed)."}, []string{"kind", "result"}),
		forces: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_force_loads_total",
			Help: "Partitions that a root asked to load, by result: loaded, unnecessary (already in memory), empty (not loaded), failed."}, []string{"result"}),
		scale: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "switchyard_matching_queue_partitions",
			Help: "Partitions of queues with managed scaling: read, write, target, shadow (the target in shadow mode). Only on the node that owns the root."}, []string{"namespace", "queue", "count"}),
		messages: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_outbox_messages_total",
			Help: "Messages between partitions by result: delivered, returned (a moved task whose queue is gone), dropped (any other that cannot be delivered)."}, []string{"result"}),
		stuck: prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_outbox_stuck",
			Help: "Destinations to which a partition has been unable to pass tasks or messages for 30 seconds. The log names them."}),
		noRoom: prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_adds_without_room_total",
			Help: "Requests to add tasks that were rejected because the disks of the store are nearly full."}),
	}
	m.operations = newOperationMetrics()
	m.queues = activity.New(activity.Options{Queues: queues, Events: statNames, Now: monotonic, Hidden: m.remove})
	if r == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.queues, m.batchOps, m.batchBytes, m.fireDelay, m.partitions, m.loads, m.forwards, m.forces, m.scale, m.noRoom, m.messages, m.stuck,
		m.operations.running, m.operations.ended, m.operations.changed, m.operations.problems} {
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

func queueOf(id routing.Partition) activity.Name {
	return activity.Name{Namespace: id.Namespace, Queue: id.Queue}
}

func (m *metrics) loaded(o *runner) {
	m.partitions.Inc()
	m.loads.Inc()
	o.metrics = m.queues.Enter(queueOf(o.id))
}

// update tells what has changed. It runs after each turn of the partition's
// goroutine.
func (m *metrics) update(o *runner, now partition.Observation) {
	o.metrics.Update(&now)
	o.waiting.Store(int64(now.Polls + now.Away))
	o.working.Store(now.Working)
	o.leased.Store(now.Counts.Leased > 0)
	o.backlog.Store(now.Counts.Ready)
	o.added.Store(now.Events[partition.StatAdded])
}

// unloaded takes the partition's share out of the gauges.
func (m *metrics) unloaded(o *runner) {
	m.partitions.Dec()
	o.metrics.Leave()
}

// polled counts the end of a poll at the partition that the worker has asked. gone is the error of its context.
func (m *metrics) polled(o *runner, p *partition.Poll, elsewhere *v1.PollTasksResponse, gone error) {
	switch {
	case p.Origin != partition.FromWorker:
	case p.Err != nil:
		o.metrics.Polled(activity.Failed)
	case gone != nil:
		o.metrics.Polled(activity.Cancelled)
	case len(p.Granted) > 0 || len(elsewhere.GetTasks()) > 0:
		o.metrics.Polled(activity.GotTasks)
	default:
		o.metrics.Polled(activity.Empty)
	}
}

// scaled shows a root's managed counts.
func (m *metrics) scaled(o *runner, s *v1.QueueScalingStatus, c scaling.Counts) {
	if !m.queues.Shown(queueOf(o.id)) { // a sum would say nothing
		return
	}
	for name, n := range map[string]int32{"read": c.Read, "write": c.Write, "target": s.GetTarget(), "shadow": s.GetShadowTarget()} {
		m.scale.WithLabelValues(o.id.Namespace, o.id.Queue, name).Set(float64(n))
	}
}

// unscaled takes a root's managed counts away.
func (m *metrics) unscaled(o *runner) {
	m.scale.DeletePartialMatch(prometheus.Labels{"namespace": o.id.Namespace, "queue": o.id.Queue})
}

// remove takes away the gauges of a queue that is no longer shown.
func (m *metrics) remove(q activity.Name) {
	m.scale.DeletePartialMatch(prometheus.Labels{"namespace": q.Namespace, "queue": q.Queue})
}

func (m *metrics) wrote(b *rows.Batch) {
	m.batchOps.Observe(float64(b.Ops))
	m.batchBytes.Observe(float64(len(b.Args)))
}
