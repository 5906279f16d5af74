package matching

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// What the partitions of a node contribute to the history of their queues; see package trend.

func (e *Engine) newRecorder() *trend.Recorder {
	o := trend.Options{
		OwnsHome: func() bool { return e.Owns(counted) }, Ask: e.askPartitions, Load: e.LoadPartitions, Logger: e.Log, Clock: e.options.ClusterTime,
		Queues: max(cmp.Or(e.options.HistoryQueues, 10_000), 0), MetricQueues: e.options.MetricBacklogs, Other: depth.OtherQueues,
	}
	if e.options.Owns != nil {
		o.Owner = e.Peers.Owner
	}
	return trend.New(o)
}

// unreported is what a partition has not reported yet. Except for turned, it belongs to the partition's turns.
type unreported struct {
	// turned says that the partition has had a turn since its last report. Idle ones are not woken for the next.
	turned atomic.Bool
	// leaseTime is the sum of the time that each task has been leased, in nanoseconds, up to at on the monotonic clock.
	leaseTime float64
	at        int64
	// reportedAt is what at was at the last report.
	reportedAt int64
	// These are the totals of the partition at its last report.
	added, completed, failed, released int64
}

// BeginTurn accounts for the time since the last turn, in which the number of leases cannot have changed.
func (a *unreported) BeginTurn(now, leases int64) {
	if a.at != 0 {
		a.leaseTime += float64(leases) * float64(now-a.at)
	}
	a.at = now
	if !a.turned.Load() {
		a.turned.Store(true)
	}
}

// askPartitions makes the partitions report that may have something to say.
func (e *Engine) askPartitions() {
	for _, r := range e.All() {
		// turned is read last, because a turn sets it first. Otherwise a poll that ends in between would be missed.
		if h := r.Host.(*host); r.Status.Waiting.Load() > 0 || r.Status.Leased.Load() || h.turned.Load() {
			r.Post(partition.Visit(func(c *partition.Partition) { h.report(c, false) }))
		}
	}
}

// report tells the recorder what has happened since the last report. A partition that is leaving says nothing about
// its workers, because its next owner will.
func (h *host) report(c *partition.Partition, leaving bool) {
	a := &h.unreported
	a.turned.Store(false)
	// A sticky queue belongs to one worker, and more workers would not help it.
	if h.ID().Sticky != "" {
		return
	}
	r := &v1.QueueActivity{}
	if !leaving {
		r = workersProto(c.Workers())
	}
	if h.e.Level.Level() >= feature.Sixth {
		holding := c.Holding()
		r.HeldUntil = holding.Until
		r.HeldKeys = int32(holding.Keys)
		r.KeysHeldUntil = holding.KeysUntil
	}
	// Tasks that nobody takes cause no turns, but have to be in every report.
	untaken := len(r.GetKinds().GetWaiting()) > 0
	// So do holds.
	standing := untaken || r.HeldUntil != 0 || r.HeldKeys > 0
	a.turned.Store(standing)
	seen := c.Observe()
	r.LongestWaitSeconds, seen.Measures.LongestWait = time.Duration(seen.Measures.LongestWait).Seconds(), 0
	events := seen.Events
	added, completed, failed := events[partition.StatAdded], events[partition.StatCompleted], events[partition.StatFailed]+events[partition.StatLeaseExpired]
	// To the workers, a task that is ready again is as much work as a new one.
	added += events[partition.StatRedriven] + events[partition.StatBroughtForward] + events[partition.StatResumed]
	completed += events[partition.StatSuspended]
	r.Namespace, r.Queue = h.ID().Namespace, h.ID().Queue
	r.Added, r.Completed, r.Failed, r.LeaseSeconds = added-a.added, completed-a.completed, failed-a.failed, a.leaseTime/1e9
	a.added, a.completed, a.failed, a.leaseTime = added, completed, failed, 0
	// Nobody was busy with the tasks of silent workers.
	if s := r.GetSilent(); s != nil {
		idle := min(time.Duration(a.at-a.reportedAt).Seconds(), s.GetSilentSeconds())
		r.LeaseSeconds, s.Names = max(r.LeaseSeconds-float64(s.GetTasks())*idle, 0), nil
	}
	a.reportedAt = a.at
	released := events[partition.StatSnoozed] + events[partition.StatReleased]
	r.Released, a.released = released-a.released, released
	if r.Added+r.Completed+r.Failed+r.Released > 0 || r.LeaseSeconds > 0 || len(r.Workers) > 0 || r.Silent != nil || r.Throttled > 0 || standing {
		h.e.trends.Add(r, leaving)
	}
}

func workersProto(w partition.Workers) *v1.QueueActivity {
	a := &v1.QueueActivity{Leased: w.Leased, Free: w.Free, RateLimited: w.RateLimited, ConcurrencyLimited: w.OutOfSlots}
	a.Throttled, a.Unthrottled, a.ThrottledRate, a.ThrottledForGood = w.Throttle.Tasks, w.Throttle.Others, w.Throttle.Rate, w.Throttle.ForGood
	a.LongestRunSeconds = w.LongestRun.Seconds()
	if w.Completed {
		a.QuietSeconds = new(w.Quiet.Seconds())
	}
	for identity := range w.Identities {
		a.Workers = append(a.Workers, trend.WorkerID(identity))
	}
	if k := w.Kinds; k != nil {
		a.Kinds = &v1.KindActivity{Waiting: k.Waiting}
		for kind := range k.Taken {
			a.Kinds.Taken = append(a.Kinds.Taken, trend.KindID(kind))
		}
	}
	if s := w.Silent; s.Tasks > 0 {
		names := slices.Sorted(maps.Keys(s.Identities))
		a.Silent = &v1.SilentActivity{Tasks: s.Tasks, Names: names[:min(len(names), trend.SilentNames)], SilentSeconds: s.For.Seconds(), LeftSeconds: s.Left.Seconds()}
		for _, identity := range names {
			a.Silent.Workers = append(a.Silent.Workers, trend.WorkerID(identity))
		}
	}
	return a
}

// tasksCounted passes a count of all queues on to the recorder.
func (e *Engine) tasksCounted(counts depth.Counts) {
	of := func(name trend.Name) (trend.Count, bool) {
		c, ok := counts.Of(name.Namespace, name.Queue)
		return trendCount(c), ok
	}
	e.trends.Counted(counts.Began, of, func(yield func(trend.Name, trend.Count) bool) {
		for c := range counts.All() {
			if !yield(trend.Name{Namespace: c.Namespace, Queue: c.Queue}, trendCount(c)) {
				return
			}
		}
	})
}

func trendCount(c depth.Count) trend.Count {
	return trend.Count{
		Ready: c.Ready, Leased: int32(min(c.Leased, math.MaxInt32)), Age: c.Age, Paused: c.Paused, RateLimit: c.RateLimit, Concurrency: c.Concurrency,
		Held: c.Held > 0, Delayed: c.Delayed > 0, Dead: c.Dead > 0, DeadLetters: c.DeadLetters,
		Retrying: uint16(min(c.Retrying, math.MaxUint16)),
	}
}

func (e *Engine) ReportActivity(ctx context.Context, req *v1.ReportActivityRequest) (*v1.ReportActivityResponse, error) {
	return e.trends.ReportActivity(ctx, req)
}

func (e *Engine) ReadTrends(ctx context.Context, req *v1.ReadTrendsRequest) (*v1.ReadTrendsResponse, error) {
	return e.trends.ReadTrends(ctx, req)
}

func (e *Engine) RankQueues(ctx context.Context, req *v1.RankQueuesRequest) (*v1.RankQueuesResponse, error) {
	return e.trends.RankQueues(ctx, req)
}

// QueueProblems returns the problems of all queues, or nil unless this node judges them.
func (e *Engine) QueueProblems(ctx context.Context, lateAfter time.Duration) *lag.QueueProblems {
	all := e.trends.Problems(lateAfter)
	if all != nil {
		all.Found = e.Confirm(ctx, all.Found)
	}
	return all
}
