package raftengine

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Descriptions of the metrics of the replica set.
var (
	descElected     = desc("elections_won_total", "Elections won by this member.")
	descDeposed     = desc("masterships_lost_total", "Times this member lost mastership.")
	descBarriers    = desc("read_barriers_total", "Quorum checks made to confirm mastership before reads.")
	descDiskStalls  = desc("disk_hangs_total", "Writes that exceeded the stall timeout, after which a master with replicas steps down.")
	descDiskStalled = desc("disk_waiting_seconds", "How long the current write has been waiting for the disk.")
	descLeft        = desc("disk_left_bytes", "Free disk space minus unflushed rows; 0 if the system does not report it.")
	descNoRoom      = desc("disk_full", "1 while new tasks are rejected because disks are nearly full.")
	descLowRoom     = desc("disk_low", "1 while this member's disk is filling up or full. It begins before new tasks are rejected.")
	descSent        = desc("snapshots_sent_total", "Snapshots sent to other members.")
	descReceived    = desc("snapshots_received_total", "Snapshots received from the master.")
	descForgotten   = prometheus.NewDesc("switchyard_store_member_holds_forgotten", "1 for a member that has stopped because it holds committed log entries that the others lack.", []string{"member"}, nil)
	descLag         = prometheus.NewDesc("switchyard_store_replication_lag_entries", "Log entries that a member has not acknowledged. Reported by the master.", []string{"member"}, nil)
	descSilent      = prometheus.NewDesc("switchyard_store_member_silent_seconds", "Time since a member last responded. Reported by the master.", []string{"member"}, nil)
)

// collectGroup collects the metrics of the replica set.
func (e *Engine) collectGroup(ch chan<- prometheus.Metric, st engine.Status) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	count := func(d *prometheus.Desc, v int64) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v))
	}
	count(descElected, e.metrics.elected.Load())
	count(descDeposed, e.metrics.deposed.Load())
	count(descDiskStalls, e.metrics.diskStalls.Load())
	gauge(descDiskStalled, e.stalled().lasts.Seconds())
	noRoom := 0.0
	if e.NoRoom() {
		noRoom = 1
	}
	gauge(descNoRoom, noRoom)
	low := 0.0
	if e.room.now() != roomAmple {
		low = 1
	}
	gauge(descLowRoom, low)
	gauge(descLeft, float64(e.room.left.Load()))
	// The rest concerns other members. Without a transport there are none, and metrics that are always 0
	// would only suggest that there could be.
	if e.opts.Transport == nil {
		return
	}
	count(descBarriers, e.metrics.barriers.Load())
	sent, received := e.opts.Transport.Snapshots()
	count(descSent, sent)
	count(descReceived, received)
	for _, m := range st.Members {
		if m.HoldsForgotten {
			gauge(descForgotten, 1, m.ID)
		}
	}
	// Only the master knows what the others have acknowledged, and when they last answered.
	if st.State != engine.Master || len(st.Elected) == 0 {
		return
	}
	for _, m := range st.Members {
		if m.ID == st.Member {
			continue
		}
		// A former master that is cut off has never answered this one.
		if m.Silent < 0 {
			gauge(descSilent, time.Since(st.Elected[len(st.Elected)-1]).Seconds(), m.ID)
			continue
		}
		// Acknowledged is newer than st.Logged and can be ahead of it. The lag must not become negative.
		gauge(descLag, float64(st.Logged-min(m.Acknowledged, st.Logged)), m.ID)
		gauge(descSilent, m.Silent.Seconds(), m.ID)
	}
}
