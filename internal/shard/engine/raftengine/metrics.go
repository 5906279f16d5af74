package raftengine

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// metrics counts what the engine does, for Collect.
type metrics struct {
	applyBatches atomic.Int64
	applyEntries atomic.Int64
	commits      atomic.Int64
	commitBytes  atomic.Int64
	ingested     atomic.Int64
	stalls       atomic.Int64
	snapshots    atomic.Int64
	snapshotFail atomic.Int64
	snapshotNano atomic.Int64
	elected      atomic.Int64
	deposed      atomic.Int64
	barriers     atomic.Int64
	diskStalls   atomic.Int64
	written      writtenBytes

	// lastSync is the duration of the latest sync of the log or of a vote.
	lastSync atomic.Int64

	// These are for Status.
	syncAverage atomic.Int64
	elections   atomic.Pointer[[]time.Time]
	failovers   atomic.Pointer[engine.Failovers]

	appendTime histogram // storing a batch of entries in the log, sync included
	appendSize histogram // entries of such a batch
	commitTime histogram // committing a batch of rows
	syncTime   histogram // one sync of the log
}

func newMetrics() *metrics {
	m := &metrics{}
	m.elections.Store(new([]time.Time))
	m.failovers.Store(new(engine.Failovers))
	m.appendTime.bounds = []float64{50e-6, 100e-6, 200e-6, 400e-6, 800e-6, 1.6e-3, 3.2e-3, 6.4e-3, 12.8e-3, 25.6e-3, 51.2e-3, .1, .2, .5, 1, 5}
	m.syncTime.bounds = m.appendTime.bounds
	m.commitTime.bounds = []float64{2e-6, 5e-6, 10e-6, 20e-6, 50e-6, 100e-6, 200e-6, 500e-6, 1e-3, 2e-3, 5e-3, 10e-3, .1, 1}
	m.appendSize.bounds = []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024}
	for _, h := range []*histogram{&m.appendTime, &m.commitTime, &m.appendSize, &m.syncTime} {
		h.counts = make([]uint64, len(h.bounds)+1)
	}
	return m
}

func (m *metrics) applyBatch(n int) {
	m.applyBatches.Add(1)
	m.applyEntries.Add(int64(n))
}

func (m *metrics) commit(bytes int, d time.Duration) {
	m.commits.Add(1)
	m.commitBytes.Add(int64(bytes))
	m.commitTime.observe(d.Seconds())
}

func (m *metrics) append(n int, d time.Duration) {
	m.appendTime.observe(d.Seconds())
	m.appendSize.observe(float64(n))
}

// sync records a sync of the log. The average follows the last 16 or so.
func (m *metrics) sync(d time.Duration) {
	m.syncTime.observe(d.Seconds())
	m.lastSync.Store(int64(d))
	average := cmp.Or(m.syncAverage.Load(), int64(d))
	m.syncAverage.Store(average + (int64(d)-average)/16)
}

// elect records that this member has become master.
func (m *metrics) elect(now time.Time, handedOver bool) {
	const kept = 8
	if !handedOver {
		m.failovers.Store(new(m.failovers.Load().With(now)))
	}
	m.elected.Add(1)
	old := *m.elections.Load()
	m.elections.Store(new(append(slices.Clone(old[max(len(old)-kept+1, 0):]), now)))
}

func (m *metrics) snapshot(d time.Duration) {
	m.snapshots.Add(1)
	m.snapshotNano.Add(int64(d))
}

// histogram is written by one goroutine and read by another now and then.
type histogram struct {
	mu     sync.Mutex
	bounds []float64
	counts []uint64
	sum    float64
	n      uint64
}

func (h *histogram) observe(v float64) {
	h.mu.Lock()
	i := 0
	for i < len(h.bounds) && v > h.bounds[i] {
		i++
	}
	h.counts[i]++
	h.sum += v
	h.n++
	h.mu.Unlock()
}

func (h *histogram) read() (n uint64, sum float64, buckets map[float64]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	buckets = make(map[float64]uint64, len(h.bounds))
	var below uint64
	for i, b := range h.bounds {
		below += h.counts[i]
		buckets[b] = below
	}
	return h.n, h.sum, buckets
}

// Descriptions of the metrics. Names start with switchyard_store.
var (
	descApplyBatch = desc("apply_batches_total", "Batches of log entries applied.")
	descApplyEntry = desc("apply_entries_total", "Log entries applied.")
	descCommits    = desc("row_batches_total", "Row batches committed.")
	descCommitB    = desc("row_batch_bytes_total", "Bytes committed in row batches.")
	descIngested   = desc("ingested_bytes_total", "Bytes of moved buckets that were ingested as tables.")
	descStalls     = desc("write_stalls_total", "Row write stalls.")
	descSnapshots  = desc("snapshots_total", "Snapshots taken.")
	descSnapFail   = desc("snapshot_failures_total", "Snapshots that failed.")
	descSnapTime   = desc("snapshot_seconds_total", "Time spent taking snapshots.")
	descAppendTime = desc("log_append_seconds", "Time to store a batch of entries in the log, sync included.")
	descAppendSize = desc("log_append_entries", "Entries per log append.")
	descCommitTime = desc("row_batch_seconds", "Time to make a batch of rows visible.")
	descSyncTime   = desc("log_sync_seconds", "Duration of log syncs.")
	descDisk       = desc("disk_bytes", "Size of the row tables in bytes.")
	descMemTable   = desc("memtable_bytes", "Bytes of rows in memory, not flushed yet.")
	descReadAmp    = desc("read_amplification", "Read amplification: tables that a read may have to consult.")
	descCompact    = desc("compactions_total", "Row table compactions.")
	descDebt       = desc("compaction_debt_bytes", "Compaction debt in bytes.")
	descCacheHit   = desc("cache_hits_total", "Block cache hits.")
	descCacheMiss  = desc("cache_misses_total", "Block cache misses.")
	descTombstones = desc("tombstones", "Deleted rows whose space has not been reclaimed.")
)

var descWritten = prometheus.NewDesc("switchyard_store_written_bytes_total",
	"Bytes of commands in the log, and of the tables that flushes and compactions have written.", []string{"by"}, nil)

func desc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("switchyard_store_"+name, help, nil, nil)
}

func (e *Engine) Describe(ch chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(e, ch)
	// These have series only at times.
	ch <- descForgotten
	ch <- descLag
	ch <- descSilent
}

// Collect implements prometheus.Collector: the engine is its own collector.
func (e *Engine) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64) { ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v) }
	count := func(d *prometheus.Desc, v int64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	histo := func(d *prometheus.Desc, h *histogram) {
		n, sum, buckets := h.read()
		ch <- prometheus.MustNewConstHistogram(d, n, sum, buckets)
	}
	// One status for all metrics, so that they agree with each other.
	st, m := e.Status(), e.metrics
	st.Collect(ch)
	count(descApplyBatch, m.applyBatches.Load())
	count(descApplyEntry, m.applyEntries.Load())
	count(descCommits, m.commits.Load())
	count(descCommitB, m.commitBytes.Load())
	count(descIngested, e.Ingested())
	ch <- prometheus.MustNewConstMetric(descWritten, prometheus.CounterValue, float64(m.written.log.Load()), "log")
	ch <- prometheus.MustNewConstMetric(descWritten, prometheus.CounterValue, float64(m.written.flushes.Load()), "flush")
	ch <- prometheus.MustNewConstMetric(descWritten, prometheus.CounterValue, float64(m.written.compactions.Load()), "compaction")
	count(descStalls, m.stalls.Load())
	count(descSnapshots, m.snapshots.Load())
	count(descSnapFail, m.snapshotFail.Load())
	ch <- prometheus.MustNewConstMetric(descSnapTime, prometheus.CounterValue, time.Duration(m.snapshotNano.Load()).Seconds())
	histo(descAppendTime, &m.appendTime)
	histo(descAppendSize, &m.appendSize)
	histo(descCommitTime, &m.commitTime)
	histo(descSyncTime, &m.syncTime)

	e.collectGroup(ch, st)

	// A closed engine has no rows any more. The metrics above remain, and say that it is closed or
	// has failed.
	rows := e.enter()
	if rows == nil {
		return
	}
	defer rows.views.Leave()
	pm := rows.db.Metrics()
	gauge(descDisk, float64(pm.DiskSpaceUsage()))
	gauge(descMemTable, float64(pm.MemTable.Size))
	gauge(descReadAmp, float64(pm.ReadAmp()))
	count(descCompact, pm.Compact.Count)
	gauge(descDebt, float64(pm.Compact.EstimatedDebt))
	count(descCacheHit, pm.BlockCache.Hits)
	count(descCacheMiss, pm.BlockCache.Misses)
	gauge(descTombstones, float64(pm.Keys.TombstoneCount))
}
