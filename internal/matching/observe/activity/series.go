package activity

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// series has the counters of one queue, or of all that are not shown.
type series struct {
	polls [len(outcomeNames)]atomic.Int64

	mu sync.Mutex
	counters
}

type counters struct {
	hasTasks  bool // something has happened to a task; until then the queue has only the series of its polls
	events    [partition.NumStats]int64
	refused   int64
	wait, run partition.Histogram
	failures  map[string]int64 // by kind
	kindRuns  map[string]partition.Histogram
	limited   float64 // nanoseconds
	schedules [len(scheduleEventNames)]int64
	panics    int64
	rescales  int64
}

const (
	// kinds is how many kinds of a queue have a series of failures, and one of run times: the first ones in each case.
	kinds = 16
	// otherKinds stands for the rest.
	otherKinds = "_other"
)

func (c *counters) addFailures(failures map[string]int64, byKind bool) {
	if c.failures == nil {
		c.failures = map[string]int64{}
	}
	for kind, n := range failures {
		// One invalid label would fail the whole scrape.
		kind = strings.ToValidUTF8(kind, "\uFFFD")
		named := len(c.failures) - int(min(c.failures[otherKinds], 1))
		if !byKind || kind == "" || named >= kinds && c.failures[kind] == 0 {
			kind = otherKinds
		}
		c.failures[kind] += n
	}
}

func (c *counters) addKindRuns(runs []partition.KindRuns) {
	if c.kindRuns == nil {
		c.kindRuns = map[string]partition.Histogram{}
	}
	for i := range runs {
		kind := strings.ToValidUTF8(runs[i].Kind, "\uFFFD")
		sum, known := c.kindRuns[kind]
		if kind == "" || (!known && len(c.kindRuns) >= kinds) {
			kind = otherKinds
			sum = c.kindRuns[kind]
		}
		runs[i].MoveTo(&sum)
		c.kindRuns[kind] = sum
	}
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("switchyard_matching_"+name, help, append([]string{"namespace", "queue"}, labels...), nil)
}

var (
	eventsOf = desc("tasks_total", "Task events: added, merged, dispatched, sync_matched, completed, failed, dead, expired, lease_expired, held_by_key, "+
		"redriven, brought_forward, dropped, dead_removed, moved, dependencies_met, dependency_failed, snoozed, released, queue_full.", "event")
	waitOf      = desc("task_wait_seconds", "How long tasks were ready before a worker got them, for each attempt.")
	runOf       = desc("task_run_seconds", "How long workers had tasks before they completed or failed them.")
	kindRunOf   = desc("kind_run_seconds", "How long workers had tasks before they completed or failed them, by the kind of the task.", "kind")
	failuresOf  = desc("task_failures_total", "Attempts that failed or whose lease expired, by the kind of the task.", "kind")
	pollsOf     = desc("polls_total", "Polls of partitions by outcome: tasks, empty, cancelled, failed.", "outcome")
	waitingOf   = desc("waiting_polls", "Polls that are waiting for a task.")
	limitedOf   = desc("rate_limited_seconds_total", "Time in which a rate limit kept ready tasks from workers.")
	panicsOf    = desc("partition_panics_total", "Partitions unloaded because of a bug in the server. Check their queue with `switchyard queue repair`.")
	rescalesOf  = desc("partition_changes_total", "Changes of partition counts by managed scaling.")
	schedulesOf = desc("schedule_events_total", "Events of schedules: fired, skipped or replaced (overlaps), missed (one or more fires dropped), "+
		"postponed (each try that a full queue, a quota or a failed lookup holds up).", "event")
)

func (t *Table) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range [...]*prometheus.Desc{eventsOf, waitOf, runOf, kindRunOf, failuresOf, pollsOf, waitingOf, limitedOf, panicsOf, rescalesOf, schedulesOf} {
		ch <- d
	}
}

func (t *Table) Collect(ch chan<- prometheus.Metric) {
	// Loading a partition needs the lock, so it is not held while metrics are made.
	shown := map[*queue]*series{}
	var limited []*queue
	var otherPolls, otherWorking int64
	t.mu.Lock()
	for _, q := range t.queues {
		if s := q.own.Load(); s != nil {
			shown[q] = s
		} else {
			otherPolls, otherWorking = otherPolls+q.polls.Load(), otherWorking+q.working.Load()
		}
		if q.limited.running() {
			limited = append(limited, q)
		}
	}
	t.mu.Unlock()
	// Under a very low rate, partitions have no turns that would count the time.
	for _, q := range limited {
		q.countLimited(0)
	}
	for q, s := range shown {
		t.collect(output{ch, q.name}, s, q.polls.Load(), q.working.Load() > 0)
	}
	t.collect(output{ch, others}, &t.other, otherPolls, otherWorking > 0)
}

// collect shows one queue. Related counters appear together, at 0 where nothing has happened, because Prometheus cannot
// see the increase with which a series begins.
func (t *Table) collect(out output, s *series, waiting int64, working bool) {
	s.mu.Lock()
	c := s.counters
	c.failures = maps.Clone(c.failures)
	c.kindRuns = maps.Clone(c.kindRuns)
	s.mu.Unlock()
	var polls [len(outcomeNames)]int64
	for i := range polls {
		polls[i] = s.polls[i].Load()
	}
	if c.hasTasks || waiting > 0 || polls != [len(polls)]int64{} {
		out.counters(pollsOf, outcomeNames[:], polls[:])
	}
	// Unlike a counter, a gauge has no final value that must be scraped, and 0 is meaningful only while there are tasks.
	if waiting > 0 || working && c.hasTasks {
		out.value(waitingOf, prometheus.GaugeValue, float64(waiting))
	}
	if c.hasTasks {
		out.counters(eventsOf, t.o.Events[:], c.events[:])
		out.value(eventsOf, prometheus.CounterValue, float64(c.refused), "queue_full")
		out.histogram(waitOf, &c.wait)
		out.histogram(runOf, &c.run)
	}
	if c.hasTasks || c.limited > 0 {
		out.value(limitedOf, prometheus.CounterValue, c.limited/1e9)
	}
	for kind, h := range c.kindRuns {
		out.histogram(kindRunOf, &h, kind)
	}
	for kind, n := range c.failures {
		out.value(failuresOf, prometheus.CounterValue, float64(n), kind)
	}
	if c.schedules != [len(c.schedules)]int64{} {
		out.counters(schedulesOf, scheduleEventNames[:], c.schedules[:])
	}
	if c.panics > 0 {
		out.value(panicsOf, prometheus.CounterValue, float64(c.panics))
	}
	if c.rescales > 0 {
		out.value(rescalesOf, prometheus.CounterValue, float64(c.rescales))
	}
}

// output takes the metrics of a queue.
type output struct {
	ch chan<- prometheus.Metric
	Name
}

func (o output) value(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels ...string) {
	o.ch <- prometheus.MustNewConstMetric(d, kind, v, append([]string{o.Namespace, o.Queue}, labels...)...)
}

func (o output) counters(d *prometheus.Desc, labels []string, values []int64) {
	for i, n := range values {
		o.value(d, prometheus.CounterValue, float64(n), labels[i])
	}
}

func (o output) histogram(d *prometheus.Desc, h *partition.Histogram, labels ...string) {
	buckets := make(map[float64]uint64, len(partition.BucketBounds))
	var n uint64
	for i, bound := range partition.BucketBounds {
		n += h.Buckets[i]
		buckets[bound.Seconds()] = n
	}
	o.ch <- prometheus.MustNewConstHistogram(d, h.Count, h.Sum/1e9, buckets, append([]string{o.Namespace, o.Queue}, labels...)...)
}
