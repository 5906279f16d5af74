package matching

import (
	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
)

// counted is a partition that no queue has. Its owner counts the tasks of all queues for the metrics, so that exactly one
// node of a cluster does, and another one when that is gone.
var counted = trend.Home

var statNames = [partition.NumStats]string{
	partition.StatAdded: "added", partition.StatDispatched: "dispatched", partition.StatSyncMatched: "sync_matched", partition.StatCompleted: "completed",
	partition.StatFailed: "failed", partition.StatDead: "dead", partition.StatExpired: "expired", partition.StatLeaseExpired: "lease_expired",
	partition.StatMerged:      "merged",
	partition.StatSuperseded:  "superseded",
	partition.StatHeldByKey:   "held_by_key",
	partition.StatMoved:       "moved",
	partition.StatSnoozed:     "snoozed",
	partition.StatReleased:    "released",
	partition.StatUndelivered: "undelivered",

	partition.StatDependenciesMet: "dependencies_met", partition.StatDependencyFailed: "dependency_failed",
	partition.StatRedriven: "redriven", partition.StatBroughtForward: "brought_forward",
	partition.StatDropped: "dropped", partition.StatDeadRemoved: "dead_removed",
	partition.StatSuspected: "suspected", partition.StatFailureHandler: "failure_handler",
	partition.StatStep: "step", partition.StatSignal: "signal", partition.StatSuspended: "suspended", partition.StatResumed: "resumed",
}

// observe creates the metrics that belong to no feature, and returns what counts the tasks of all queues.
func (e *Engine) observe() *depth.Monitor {
	n := e.Node
	n.Activity = background.Metric(n, activity.New(activity.Options{Queues: e.options.MetricQueues, Events: statNames, Now: n.Monotonic, Hidden: e.scaler.Hide}))
	background.Metric(n, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "switchyard_matching_loaded_bytes",
		Help: "Estimated memory of the partitions in memory."}, func() float64 { return float64(n.Activity.Bytes()) }))
	e.trends = background.Metric(n, e.newRecorder())
	e.fireDelay = background.Metric(n, prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_schedule_delay_seconds",
		Help: "How late schedules fire, beyond their jitter.", Buckets: prometheus.ExponentialBuckets(0.01, 4, 9)}))
	e.noRoom = background.Metric(n, prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_adds_without_room_total",
		Help: "Requests to add tasks that were rejected because the disks of the store are nearly full."}))
	return background.Metric(n, depth.New(depth.Options{
		Router: e.Router, Logger: e.Log, Queues: e.options.MetricBacklogs, Chosen: func() bool { return e.Owns(counted) },
		Load: e.LoadPartitions, Reclaim: e.ReclaimPartitions, Counted: e.tasksCounted, Clock: e.options.ClusterTime,
	}))
}

// countPoll counts the end of a poll at the partition that the worker has asked. gone is the error of its context.
func countPoll(r *runner.Runner, p *partition.Poll, elsewhere *v1.PollTasksResponse, gone error) {
	switch {
	case p.Origin != partition.FromWorker:
	case p.Err != nil:
		r.Metrics.Polled(activity.Failed)
	case gone != nil:
		r.Metrics.Polled(activity.Cancelled)
	case len(p.Granted) > 0 || len(elsewhere.GetTasks()) > 0:
		r.Metrics.Polled(activity.GotTasks)
	default:
		r.Metrics.Polled(activity.Empty)
	}
}
