package explain

import (
	"context"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

const (
	// rateSeconds is the time over which partitions measure their rates.
	rateSeconds = 30
	// sampledLetters limits the dead letters that are read to find their origins, and namedOrigins the origins that are named.
	sampledLetters, namedOrigins = 100, 3
)

// stateOf asks all partitions of a queue for their present state.
func (x *Explainer) stateOf(ctx context.Context, row *v1.StoredQueue) (lag.State, error) {
	s := lag.State{Paused: row.GetPaused(), RateLimit: lag.NoLimit, Concurrency: lag.NoLimit, Recent: lag.Work{Seconds: rateSeconds}}
	s.Hold = holdOf(row, time.Unix(0, x.queues.Now()))
	if c := row.GetConfig(); c != nil && c.RateLimit != nil {
		s.RateLimit = c.GetRateLimit()
	}
	if c := row.GetConfig(); c != nil && c.Concurrency != nil {
		s.Concurrency = int64(c.GetConcurrency())
	}
	if c := row.GetConfig(); c != nil && c.KeyConcurrency != nil {
		s.KeysStopped = c.GetKeyConcurrency() == 0
	}
	s.Keyed = row.GetConfig().GetOrdered() || row.GetConfig().GetKeyConcurrency() > 0 || len(row.GetConfig().GetKeyOverrides()) > 0
	s.TimeToLive = row.GetConfig().GetTimeToLive().AsDuration()
	var mu sync.Mutex
	var use rows.Use
	workers := &v1.QueueActivity{}
	err := x.eachPartition(ctx, row, func(ctx context.Context, owner v1.MatchingServiceServer, n int32) error {
		d, err := owner.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n, OnlyIfLoaded: true, WithActivity: true})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		counts, a := d.GetPartition().GetCounts(), d.GetActivity()
		s.Ready += counts.GetReady()
		s.Leased += counts.GetLeased()
		s.Held, s.Delayed, s.Dead = s.Held+counts.GetHeld(), s.Delayed+counts.GetDelayed()+counts.GetRetrying(), s.Dead+counts.GetDead()
		s.Dependents += counts.GetDependents()
		s.Retrying += counts.GetRetrying()
		s.Age = max(s.Age, d.GetStats().GetBacklogAge().AsDuration())
		// A redriven task is as much new work as an added one.
		s.Recent.Added += (d.GetStats().GetAddRate() + d.GetReviveRate()) * rateSeconds
		if s.Operators = append(s.Operators, d.GetMovers()...); d.GetReviveRate() > 0 {
			s.Operators = append(s.Operators, row.GetName())
		}
		use.Add(rows.Use{Letters: d.GetDeadLetters(), Worked: d.GetWorked()})
		s.Recent.Completed += d.GetStats().GetCompleteRate() * rateSeconds
		s.Recent.Failed += (d.GetStats().GetFailRate() + d.GetLeaseExpiryRate()) * rateSeconds
		s.Released += d.GetReleaseRate() * rateSeconds
		s.Outgoing += d.GetOutgoing()
		s.Expired += d.GetStats().GetRecentlyExpired()
		trend.Merge(workers, a)
		return nil
	})
	for _, source := range queuerow.LatestMoveSources(row) {
		running, _ := x.queues.RunningOperations(ctx, row.GetNamespace(), source) // An error only costs a finding.
		if convert.MovesTo(running, row.GetName()) {
			s.Operators = append(s.Operators, source)
		}
	}
	trend.SetWorkers(&s, workers)
	unhandled := trend.Unhandled(workers)
	s.Unhandled = unhandled[:min(len(unhandled), checkedKinds)]
	s.Lingering = s.Ready
	// The store counts every lease, but those of silent workers must not look like work in progress.
	s.Leased -= s.Silent.Tasks
	s.Burst = max(s.Recent.Added-float64(workers.GetAdded()), 0)
	s.DeadLetters = use.OnlyLetters()
	if err == nil {
		s.Limit = x.limitOf(ctx, row, s.RateLimited || (s.Waiting() && s.Free > 0))
	}
	s.Now = time.Unix(0, x.queues.Now())
	return s, err
}

// holdOf sums up the holds that are in force at a time.
func holdOf(row *v1.StoredQueue, now time.Time) (h lag.Hold) {
	for _, hold := range row.GetHolds() {
		switch until := hold.GetUntil().AsTime(); {
		case !until.After(now):
		case hold.FairnessKey == nil:
			h.Until = until
		default:
			h.Keys++
			if until.After(h.KeysUntil) {
				h.Key = hold.FairnessKey
				h.KeysUntil = until
			}
		}
	}
	return h
}

// addDetails adds the parts of a state that only a queue's explanation needs. An error only costs a finding.
func (x *Explainer) addDetails(ctx context.Context, row *v1.StoredQueue, s *lag.State) {
	s.MaxLength, s.DropOldest = row.GetConfig().GetMaxLength(), row.GetConfig().GetDropOldest()
	x.addOperation(ctx, row, s)
	x.setSuspendedAside(ctx, row, s)
	// This spares most calls a second round to the partitions.
	if !s.Waiting() && s.LongestRun <= meter.LeastSilence {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	var mu sync.Mutex
	mortal, lingering, refused := false, int64(0), map[string]int64{}
	_ = x.eachPartition(ctx, row, func(ctx context.Context, owner v1.MatchingServiceServer, n int32) error {
		survey, err := askSurvey(ctx, owner, &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			s.Unheard.Add(survey.Activity.Unheard)
			mortal = mortal || survey.Mortal
			lingering += survey.Activity.Lingering
			for kind, n := range survey.Activity.Refused {
				refused[kind] += n
			}
		}
		return err
	})
	// The activity names no kinds if a worker takes tasks that it has no handler for, or a node is of an earlier release.
	s.Lingering = lingering
	if len(s.Unhandled) == 0 {
		s.Unhandled = x.unhandled(ctx, row, refused)
	}
	// A backlog is read only if it has deadlines.
	if mortal && s.Waiting() {
		s.Deadlines = x.deadlinesOf(ctx, row)
	}
}

// deadlinesOf reads the deadlines of the ready tasks. The queue's setting does not give them: it may have changed, and a
// task can have its own time to live.
func (x *Explainer) deadlinesOf(ctx context.Context, row *v1.StoredQueue) (all []lag.Deadline) {
	release, err := acquire(ctx, x.forecasts)
	if err != nil {
		return nil
	}
	defer release()
	sc := newScene(row)
	if x.surveyOthers(ctx, row, sc, -1) != nil {
		return nil
	}
	for _, d := range sc.Deadlines() {
		all = append(all, lag.Deadline(d))
	}
	return all
}

// addOperation finds a running operation that feeds or drains the queue.
func (x *Explainer) addOperation(ctx context.Context, row *v1.StoredQueue, s *lag.State) {
	// The queue's own operations are always read from the store, because partitions forget them in a restart or a stall.
	slices.Sort(s.Operators)
	others := slices.DeleteFunc(slices.Compact(s.Operators), func(queue string) bool { return queue == row.GetName() })
	for _, source := range append([]string{row.GetName()}, others...) {
		if !access.Viewer(ctx).May(access.Read, row.GetNamespace(), source) {
			continue
		}
		running, _ := x.queues.RunningOperations(ctx, row.GetNamespace(), source)
		// A move matters most, since it restricts what else may be done.
		if i := slices.IndexFunc(running, convert.Moves); i > 0 {
			running[0], running[i] = running[i], running[0]
		}
		for _, op := range running {
			f := effectOn(row.GetName(), source, op.GetRequest())
			if f.Cause == "" {
				continue
			}
			f.Rate = op.GetRequest().GetRateLimit()
			f.Remedies = []finding.Remedy{{Action: finding.ShowOperation, Queue: source, Operation: op.GetId()}}
			if s.Operation = &f; source == row.GetName() && convert.Moves(op) {
				s.Move = op.GetId()
			}
			return
		}
	}
}

// effectOn returns how an operation of the queue source feeds or drains a queue. It has no cause if it does neither.
func effectOn(queue, source string, op *v1.UpdateTasksRequest) (f finding.Finding) {
	switch action := op.GetAction(); {
	case op.GetDryRun():
	case source != queue:
		if op.GetToQueue() == queue {
			f.Cause, f.Queue = finding.MovingIn, source
		}
	case action == v1.TaskAction_TASK_ACTION_MOVE:
		f.Cause, f.Queue = finding.MovingOut, op.GetToQueue()
	case action == v1.TaskAction_TASK_ACTION_REDRIVE:
		f.Cause = finding.Redriving
	case action == v1.TaskAction_TASK_ACTION_RUN_NOW:
		f.Cause = finding.RunningEarly
	}
	return f
}

// origins returns the queues that the first dead letters of a queue came from, and whether any has a failure handler.
// An error only costs a remedy.
func (x *Explainer) origins(ctx context.Context, row *v1.StoredQueue) (names []string, handlers bool) {
	page, _ := x.queues.ListTasks(ctx, &v1.ListTasksRequest{
		Namespace: row.GetNamespace(), Queue: row.GetName(), PageSize: sampledLetters, ScanLimit: sampledLetters,
	})
	for _, task := range page.GetTasks() {
		l := letterOf(ctx, row, task)
		if l != nil && task.GetFailureHandler() != nil && !slices.Contains(names, l.Origin) {
			// Sending such a letter back would skip it.
			ref := &v1.TaskRef{Queue: row.GetName(), Id: task.GetId(), Key: task.GetKey()}
			if x.taskIfVisible(ctx, row.GetNamespace(), ref).GetFailureHandled() {
				handlers = true
				continue
			}
		}
		if l != nil {
			names = append(names, l.Origin)
			handlers = handlers || task.GetFailureHandler() != nil
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), namedOrigins)], handlers
}
