package switchyard

import (
	"context"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// QueueCause is why the tasks of a queue wait. Newer servers may name causes
// that have no constant here.
type QueueCause string

// docs/explain.md has the rules, and says which cause is named if several apply.
const (
	QueueKeepsUp            QueueCause = "none"
	QueuePaused             QueueCause = "paused"
	QueueHasNoWorkers       QueueCause = "no_workers"
	QueueRateLimited        QueueCause = "rate_limit"
	QueueConcurrencyLimited QueueCause = "concurrency_limit"
	QueueLostWorkers        QueueCause = "workers_gone"
	QueueHasFailures        QueueCause = "failures"
	QueueHasSlowerTasks     QueueCause = "slower_tasks"
	QueueGetsMoreTasks      QueueCause = "more_added"
	QueueHasTooFewWorkers   QueueCause = "too_few_workers"
	QueueHasBacklog         QueueCause = "backlog"
	QueueIsStalled          QueueCause = "stalled"
	QueueHasHeldTasks       QueueCause = "held"
	QueueHoldsDeadLetters   QueueCause = "dead_letters"
	QueueHasExpiredTasks    QueueCause = "expired"
	QueueHasNoWorkerOfKind  QueueCause = "no_worker_of_kind"
	QueueIsBackingOff       QueueCause = "backing_off"
	QueueHasRetryingTasks   QueueCause = "retrying"
	QueueIsBlocked          QueueCause = "blocked"
)

// QueueExplanation says whether a queue is behind, why, and how many workers it needs.
type QueueExplanation struct {
	// Behind says that the oldest ready task has waited longer than
	// QueueExplainOptions.LateAfter, or that tasks have waited that long for keys
	// that get more than they complete. A paused queue is never behind.
	Behind bool
	// Cause can be set before the queue is behind. Summary is the cause with
	// its numbers, for people; its wording may change.
	Cause   QueueCause
	Summary string
	// Since is when a queue that is behind last kept up. With SinceOrEarlier,
	// the history does not reach back far enough to be sure.
	Since          time.Time
	SinceOrEarlier bool
	// BacklogAge is how long the oldest ready task has waited.
	BacklogAge    time.Duration
	Ready, Leased int64
	// Held tasks wait for their keys, other tasks or a step, Delayed ones for
	// their start time, and Retrying ones for the time of another attempt.
	Held, Delayed, Retrying, Dead int64
	// Outgoing tasks have left for other queues and not yet arrived. From 1,000
	// on, it is a lower bound.
	Outgoing int64
	// NextStep is a command line that removes the cause or shows more about it, or "".
	NextStep string
	// The rates are per second. FailRate includes leases that expired, and
	// ReleaseRate counts tasks that workers release or snooze.
	// AddRate includes tasks that were redriven or brought forward.
	AddRate, CompleteRate, FailRate, ReleaseRate float64
	// DoneIn is when no task will be ready any more at these rates. It is 0 if
	// there is none, if their number does not fall, or if they expire first.
	// Tasks that wait for their keys count too.
	DoneIn  time.Duration
	Workers WorkerDemand
	// Silent is nil unless silent workers hold some of the leased tasks.
	Silent *SilentLeases
}

// SilentLeases are leases whose workers have probably died. They are valid until
// they expire or ActionRelease ends them, but do not count as work.
type SilentLeases struct {
	Tasks int64
	// WorkerCount workers hold them. Workers has the identities of the first 5.
	WorkerCount int
	Workers     []string
	// None of the leases has been extended within SilentFor. The last one expires at Until.
	SilentFor time.Duration
	Until     time.Time
}

// WorkerDemand compares the workers of a queue with its work. Workers are told
// apart by their identities, and are assumed to be alike.
type WorkerDemand struct {
	// Present workers hold a task, wait for one, or have polled within 15 s.
	// Silent ones do not count.
	Present int
	// Wanted is the number for an autoscaler. It is at least 1 while a task is leased.
	Wanted int
	// RatePerWorker is how many tasks a fully occupied worker completes per
	// second. It is 0 while that is not known, and so are the next two, unless
	// an outage is the reason: then they go by the pace from before it.
	RatePerWorker float64
	// ToKeepUp workers complete as much as is added, and ToFinishInHour workers
	// also the ready tasks within an hour, if no limit holds them back.
	ToKeepUp, ToFinishInHour int
	// CappedBy is why no more workers are wanted, or QueueKeepsUp if nothing
	// stands in their way.
	CappedBy QueueCause
}

// QueueExplainOptions are the options of Queues.Explain. Durations are 1 s to 24 h, or 0 for the default.
type QueueExplainOptions struct {
	// LateAfter is the waiting time above which a queue is behind; 1 min by default.
	LateAfter time.Duration
	// DrainTime is the time in which WorkerDemand.Wanted workers would work
	// off the ready tasks; 5 min by default.
	DrainTime time.Duration
}

// Explain says whether a queue is behind, why and since when, and how many
// workers it needs. It returns ErrQueueNotFound if there is no such queue.
func (q Queues) Explain(ctx context.Context, name string, o QueueExplainOptions) (*QueueExplanation, error) {
	var out *QueueExplanation
	err := q.c.rpc.Do(ctx, "explain queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.ExplainQueue(ctx, &v1.ExplainQueueRequest{
			Namespace: q.c.opts.namespace, Queue: name, LateAfter: wire.Duration(o.LateAfter), DrainTime: wire.Duration(o.DrainTime),
		})
		out = queueExplanationOf(response.GetExplanation())
		return err
	})
	return out, err
}

func queueExplanationOf(e *v1.QueueExplanation) *QueueExplanation {
	if e == nil {
		return nil
	}
	cause := func(c v1.QueueExplanation_Cause) QueueCause {
		return QueueCause(strings.ToLower(strings.TrimPrefix(c.String(), "CAUSE_")))
	}
	w := e.GetWorkers()
	var silent *SilentLeases
	if s := e.GetSilent(); s != nil {
		silent = &SilentLeases{s.GetTasks(), int(s.GetWorkerCount()), s.GetWorkers(), s.GetSilentFor().AsDuration(), timeOf(s.GetUntil())}
	}
	return &QueueExplanation{
		Behind: e.GetBehind(), Cause: cause(e.GetCause()), Summary: e.GetSummary(), Since: timeOf(e.GetSince()), SinceOrEarlier: e.GetSinceOrEarlier(),
		BacklogAge: e.GetBacklogAge().AsDuration(), Ready: e.GetReady(), Leased: e.GetLeased(),
		Held: e.GetHeld(), Delayed: e.GetDelayed(), Retrying: e.GetRetrying(), Dead: e.GetDead(), NextStep: e.GetNextStep(),
		AddRate: e.GetAddRate(), CompleteRate: e.GetCompleteRate(), FailRate: e.GetFailRate(), DoneIn: e.GetDoneIn().AsDuration(),
		ReleaseRate: e.GetReleaseRate(), Outgoing: e.GetOutgoing(), Silent: silent,
		Workers: WorkerDemand{
			Present: int(w.GetPresent()), Wanted: int(w.GetWanted()), RatePerWorker: w.GetRatePerWorker(),
			ToKeepUp: int(w.GetToKeepUp()), ToFinishInHour: int(w.GetToFinishInHour()), CappedBy: cause(w.GetCappedBy()),
		},
	}
}

// QueueMinute is one minute in the history of a queue. Numbers above 8 million are rounded.
type QueueMinute struct {
	Start time.Time
	// Recorded is the part of the minute that the counts cover. Divide by it to get rates.
	Recorded time.Duration
	// BacklogAge is the highest age that a ready task reached in this minute, and Ready the number of ready tasks at
	// its end. In the newest minute both can be 35 s old.
	BacklogAge time.Duration
	Ready      int64
	// Added and Completed count tasks. Failed counts attempts that failed or whose lease expired.
	Added, Completed, Failed int64
	// Workers is the most that were present at once.
	Workers int
}

// History returns up to 60 minutes of a queue, oldest first. The last one may
// not be over yet. Minutes in which nothing was recorded, as before the server
// was started, are left out. It returns ErrQueueNotFound if there is no such queue.
func (q Queues) History(ctx context.Context, name string) ([]QueueMinute, error) {
	var out []QueueMinute
	err := q.c.rpc.Do(ctx, "get history of queue", quote(name), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.GetQueueHistory(ctx, &v1.GetQueueHistoryRequest{Namespace: q.c.opts.namespace, Queue: name})
		out = queueMinutesOf(response.GetMinutes())
		return err
	})
	return out, err
}

func queueMinutesOf(minutes []*v1.QueueMinute) (out []QueueMinute) {
	for _, m := range minutes {
		out = append(out, QueueMinute{
			Start: timeOf(m.GetStart()), Recorded: m.GetRecorded().AsDuration(), BacklogAge: m.GetBacklogAge().AsDuration(), Ready: m.GetReady(),
			Added: m.GetAdded(), Completed: m.GetCompleted(), Failed: m.GetFailed(), Workers: int(m.GetWorkers()),
		})
	}
	return out
}

// QueueTrend is a queue with its explanation and its last hour.
type QueueTrend struct {
	Name string
	// Explanation is nil if a partition did not answer. Problem then says why.
	Explanation *QueueExplanation
	Problem     string
	Minutes     []QueueMinute
}

// TopOptions are the options of Queues.Top.
type TopOptions struct {
	// Prefix selects the queues whose names begin with it.
	Prefix string
	// Limit is the maximum number of queues: 20 by default, 100 at most.
	Limit int
	// LateAfter is as in QueueExplainOptions.
	LateAfter time.Duration
}

// Top returns the queues that need attention most: those that are behind, then
// those that fail, then the busiest. more says that the limit left some out.
func (q Queues) Top(ctx context.Context, o TopOptions) (queues []QueueTrend, more bool, err error) {
	err = q.c.rpc.Do(ctx, "list histories of namespace", quote(q.c.opts.namespace), func(ctx context.Context, _ bool) error {
		response, err := q.c.rpc.Queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{
			Namespace: q.c.opts.namespace, Prefix: o.Prefix, Limit: int32(min(max(o.Limit, -1), 1<<30)), LateAfter: wire.Duration(o.LateAfter),
		})
		queues, more = nil, response.GetMore()
		for _, e := range response.GetQueues() {
			queues = append(queues, QueueTrend{e.GetQueue(), queueExplanationOf(e.GetExplanation()), e.GetError(), queueMinutesOf(e.GetMinutes())})
		}
		return err
	})
	return queues, more, err
}
