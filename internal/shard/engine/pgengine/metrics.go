package pgengine

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// metrics have the names of the embedded engine's where they mean the same.
type metrics struct {
	commitTime, batchSize        prometheus.Histogram
	elected, checkpoints, errors prometheus.Counter
	bytes                        prometheus.Gauge
}

func newMetrics() *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	histogram := func(name, help string, least float64) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(least, 2, 16)})
	}
	return &metrics{
		commitTime:  histogram("switchyard_store_log_sync_seconds", "Duration of log syncs.", 100e-6),
		batchSize:   histogram("switchyard_store_log_append_entries", "Entries per log append.", 1),
		elected:     counter("switchyard_store_elections_won_total", "Elections won by this member."),
		checkpoints: counter("switchyard_store_snapshots_total", "Snapshots taken."),
		errors:      counter("switchyard_postgres_errors_total", "Statements that failed or had no answer."),
		bytes:       prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_postgres_bytes", Help: "Size of the replica set's tables and indexes. Reported by the master."}),
	}
}

func flag(set bool) float64 {
	if set {
		return 1
	}
	return 0
}

// Describe sends nothing, because the metrics depend on the member's role.
func (e *Engine) Describe(chan<- *prometheus.Desc) {}

func (e *Engine) Collect(ch chan<- prometheus.Metric) {
	m, s := e.metrics, e.Status()
	for _, c := range []prometheus.Collector{m.commitTime, m.batchSize, m.elected, m.checkpoints, m.errors} {
		c.Collect(ch)
	}
	gauge := func(name, help string, v float64) {
		ch <- prometheus.MustNewConstMetric(prometheus.NewDesc("switchyard_"+name, help, nil, nil), prometheus.GaugeValue, v)
	}
	var waiting, pinned float64
	if t := e.serving(); t != nil {
		m.bytes.Collect(ch)
		waiting = t.waiting().Seconds()
		if p := t.pinned.Load(); p != nil {
			pinned = p.held.Seconds()
		}
	}
	s.Collect(ch)
	gauge("store_disk_bytes", "Size of the row tables in bytes.", float64(s.StateBytes))
	gauge("store_disk_waiting_seconds", "How long the current write has been waiting for the disk.", waiting)
	gauge("postgres_horizon_pinned_seconds", "How long one transaction has kept PostgreSQL from reusing space.", pinned)
	gauge("postgres_lost_commits", "1 while this member's database lacks acknowledged commits.", flag(s.WarningCode == shard.LostCommits))
	gauge("postgres_unsafe", "1 while a setting that makes commits durable has been weakened.", flag(e.knows().unsafe != ""))
	gauge("postgres_connect_failing", "1 while this member cannot open new connections.", flag(e.db.ConnectError() != nil))
}
