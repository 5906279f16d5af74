package relay

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/api/reason"
)

const (
	// Each trouble is logged once in warnInterval, and at most mostWarnings are.
	warnInterval, mostWarnings = time.Minute, 100
	scrapeLimit                = 5 * time.Second
)

// tally is what a relay has done and said.
type tally struct {
	rows     [deferred + 1]atomic.Int64 // by rowState
	failures atomic.Int64

	mu     sync.Mutex
	since  time.Time
	warned map[[3]string]bool
}

func (t *tally) isNews(trouble ...string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.since) > warnInterval {
		t.since = time.Now()
		t.warned = map[[3]string]bool{}
	}
	var key [3]string
	copy(key[:], trouble)
	if t.warned[key] || len(t.warned) == mostWarnings {
		return false
	}
	t.warned[key] = true
	return true
}

var troubles = map[rowState]string{rejected: `a task is rejected; "switchyard outbox status" lists them`, deferred: "the tasks of a queue stay in the outbox for now"}

// report counts and logs a round or a check.
func (r *Relay) report(o outcome, err error) {
	if ofDatabase(err) {
		r.tally.failures.Add(1)
		if r.tally.isNews() {
			r.Log.Error("cannot use the database; trying again", "error", err)
		}
	} else if err != nil && r.tally.isNews(reason.Of(err)) {
		r.Log.Warn("taking no rows for now", "reason", reason.Of(err), "error", reason.From(err).Message())
	}
	for _, row := range o.rows {
		r.tally.rows[row.state].Add(1)
		if row.state != added && r.tally.isNews(troubles[row.state], row.queue, reason.Of(row.why)) {
			r.Log.Warn(troubles[row.state], "queue", row.queue, "id", row.task.Id, "reason", reason.Of(row.why), "error", reason.From(row.why).Message())
		}
	}
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("switchyard_outbox_"+name, help, labels, nil)
}

var (
	rowsDesc     = describe("relayed_rows_total", "Rows that this relay has sent, by outcome: added, rejected, or left for another try.", "outcome")
	failuresDesc = describe("database_failures_total", "Rounds and checks of this relay that the database has failed.")
	heldDesc     = describe("held_queues", "Queues that this relay is retrying apart from the others.")
	upDesc       = describe("database_up", "1 if the outbox could be read for this scrape, and the relay can change it.")
	workingDesc  = describe("working", "1 if this relay can pass tasks on, as /healthz says.")
	waitingDesc  = describe("waiting_rows", "Committed tasks that have not reached the server.")
	oldestDesc   = describe("oldest_row_age_seconds", "Age of the oldest waiting row, or 0.")
	rejectedDesc = describe("rejected_rows", "Rows that are kept because the server has refused them.")
)

func (r *Relay) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{rowsDesc, failuresDesc, heldDesc, upDesc, workingDesc, waitingDesc, oldestDesc, rejectedDesc} {
		to <- d
	}
}

// Collect asks the database, so all relays report the same rows.
func (r *Relay) Collect(to chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64) { to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v) }
	for f, name := range map[rowState]string{added: "added", rejected: "rejected", deferred: "left"} {
		to <- prometheus.MustNewConstMetric(rowsDesc, prometheus.CounterValue, float64(r.tally.rows[f].Load()), name)
	}
	to <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(r.tally.failures.Load()))
	r.mu.Lock()
	held := len(r.blocked)
	r.mu.Unlock()
	gauge(heldDesc, float64(held))
	gauge(workingDesc, oneIf(r.Health() == nil))

	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	queues, err := r.DB.Queues(ctx)
	if err != nil {
		gauge(upDesc, 0)
		return
	}
	all := Sum(queues)
	gauge(upDesc, oneIf(!ofDatabase(r.health.blocker())))
	gauge(waitingDesc, float64(all.Waiting))
	gauge(oldestDesc, all.OldestSeconds)
	gauge(rejectedDesc, float64(all.Rejected))
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
