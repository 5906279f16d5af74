package queues

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/diagnose/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The present state of a queue comes from its partitions, and its last hour from the node that keeps the history.
// Autoscalers ask all the time, so none of these calls loads a partition or keeps one in memory.

const (
	// historyWait is how long a call that can do without the history waits for it.
	historyWait = 2 * time.Second
	// listWait is how long a list waits for the partitions of its queues. One that is silent must not hide the others.
	listWait = 5 * time.Second
	// rateSeconds is the time over which partitions measure their rates.
	rateSeconds = 30
	// soonDone is the time within which a backlog has to be gone for its limit to be better left alone.
	soonDone = 10 * time.Minute
)

// ExplainQueue says whether a queue is behind, why, and how many workers it needs; see QueueService.
func (q *Queues) ExplainQueue(ctx context.Context, req *v1.ExplainQueueRequest) (*v1.ExplainQueueResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	trends := q.trendsIfAny(ctx, req.GetNamespace(), req.GetQueue())
	state, err := q.stateOf(ctx, row)
	if err != nil {
		return nil, err
	}
	state.Deadlines = q.deadlinesOf(ctx, row, &state)
	e := lag.Explain(state, minutesOf(row, trends, 0), lag.Options{LateAfter: req.GetLateAfter().AsDuration(), DrainTime: req.GetDrainTime().AsDuration()})
	resp := &v1.ExplainQueueResponse{Explanation: explanationProto(row, &state, &e)}
	q.addRemarks(ctx, row, &state, resp.Explanation)
	// Autoscalers ask every few seconds, so the backlog is simulated only for those who want a forecast.
	if req.GetWhatIf() != nil {
		if resp.Forecast, err = q.forecastQueue(ctx, row, req.GetWhatIf(), &e); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// GetQueueHistory returns the last hour of a queue; see QueueService.
func (q *Queues) GetQueueHistory(ctx context.Context, req *v1.GetQueueHistoryRequest) (*v1.GetQueueHistoryResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	trends, err := q.trends(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	return &v1.GetQueueHistoryResponse{Minutes: minutesProto(minutesOf(row, trends, 0))}, nil
}

// ListQueueHistories explains the queues of a namespace that need attention most; see QueueService.
func (q *Queues) ListQueueHistories(ctx context.Context, req *v1.ListQueueHistoriesRequest) (*v1.ListQueueHistoriesResponse, error) {
	names, more, err := q.chooseQueues(ctx, req)
	if err != nil {
		return nil, err
	}
	trends := q.trendsIfAny(ctx, req.GetNamespace(), names...)
	resp := &v1.ListQueueHistoriesResponse{More: more}
	var mu sync.Mutex
	ranks := map[string]lag.Rank{}
	wait, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	err = q.each(wait, int32(len(names)), func(ctx context.Context, i int32) error {
		entry := &v1.ListQueueHistoriesResponse_Entry{Queue: names[i]}
		row, err := q.GetRow(ctx, req.GetNamespace(), names[i])
		if reason.Of(err) == reason.QueueNotFound || row.GetDeleting() {
			return nil
		}
		minutes := minutesOf(row, trends, int(i))
		entry.Minutes = minutesProto(minutes)
		var state lag.State
		if err == nil {
			state, err = q.stateOf(ctx, row)
		}
		// A queue that cannot be reached needs attention too.
		rank := lag.Rank{Name: names[i], Behind: true}
		if err == nil {
			state.Deadlines = q.deadlinesOf(ctx, row, &state)
			e := lag.Explain(state, minutes, lag.Options{LateAfter: req.GetLateAfter().AsDuration()})
			entry.Explanation = explanationProto(row, &state, &e)
			q.addRemarks(ctx, row, &state, entry.Explanation)
			rank = lag.Rank{Name: names[i], Behind: e.Behind, Cause: e.Cause, Age: state.Age, Rate: e.AddRate + e.CompleteRate}
		} else if ctx.Err() != nil {
			entry.Error = "a partition did not answer in time"
		} else {
			entry.Error = reason.From(err).Message()
		}
		mu.Lock()
		defer mu.Unlock()
		resp.Queues, ranks[names[i]] = append(resp.Queues, entry), rank
		return nil
	})
	if err != nil {
		return nil, err
	}
	// The choice was made with numbers that are up to a minute old.
	slices.SortFunc(resp.Queues, func(a, b *v1.ListQueueHistoriesResponse_Entry) int {
		return lag.Compare(ranks[a.GetQueue()], ranks[b.GetQueue()])
	})
	return resp, ctx.Err()
}

// chooseQueues returns the queues for a list: those that the keeper of the history ranks highest, and then others by
// their names.
func (q *Queues) chooseQueues(ctx context.Context, req *v1.ListQueueHistoriesRequest) (names []string, more bool, err error) {
	if q.router == nil {
		return nil, false, errNoStore
	}
	ns, limit, viewer := req.GetNamespace(), int(req.GetLimit()), access.Viewer(ctx)
	// One more than the limit shows whether there are more.
	choose := func(names []string, name string) []string {
		if len(names) <= limit && strings.Contains(name, req.GetContains()) && viewer.May(access.Read, ns, name) && !slices.Contains(names, name) {
			return append(names, name)
		}
		return names
	}
	rank := &v1.RankQueuesRequest{Namespace: ns, Prefix: req.GetPrefix(), Contains: req.GetContains(), LateAfter: req.GetLateAfter()}
	for left := true; left && len(names) <= limit; {
		var page *v1.RankQueuesResponse
		err := q.callOwner(ctx, trend.Home, func(keeper v1.MatchingServiceServer) (err error) {
			page, err = keeper.RankQueues(ctx, rank)
			return err
		})
		if err != nil {
			return nil, false, err
		}
		for _, name := range page.GetQueues() {
			names = choose(names, name)
		}
		left, rank.Skip = page.GetMore(), rank.Skip+int32(len(page.GetQueues()))
	}
	if len(names) <= limit {
		from := queueKey(ns, req.GetPrefix())
		names, err = ViewRows(ctx, q.router, q.NamespaceBucket(ns), router.CallMR, func(v *storage.View) ([]string, error) {
			all := slices.Clone(names)
			err := v.Scan(rows.SpaceQueues, from, append(slices.Clone(from), 0xff), false, func(key, _ []byte) bool {
				all = choose(all, string(key[len(ns)+1:]))
				return len(all) <= limit
			})
			return all, err
		})
	}
	return names[:min(len(names), limit)], len(names) > limit, q.StoreError(err)
}

// trends reads the last hour of some queues.
func (q *Queues) trends(ctx context.Context, namespace string, names ...string) (resp *v1.ReadTrendsResponse, err error) {
	err = q.callOwner(ctx, trend.Home, func(keeper v1.MatchingServiceServer) (err error) {
		resp, err = keeper.ReadTrends(ctx, &v1.ReadTrendsRequest{Namespace: namespace, Queues: names, Minutes: trend.Minutes})
		return err
	})
	return resp, err
}

// trendsIfAny is like trends, but returns nil if the history cannot be read soon.
func (q *Queues) trendsIfAny(ctx context.Context, namespace string, names ...string) *v1.ReadTrendsResponse {
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	resp, err := q.trends(ctx, namespace, names...)
	if err != nil {
		q.log.Debug("cannot read the history of queues", "err", err)
	}
	return resp
}

// minutesOf returns the minutes of queue i of trends. Those from before it was created may be of a deleted namesake.
func minutesOf(row *v1.StoredQueue, trends *v1.ReadTrendsResponse, i int) []lag.Minute {
	created := row.GetCreatedAt().AsTime().Truncate(time.Minute)
	return slices.DeleteFunc(trend.Decode(trends, i), func(m lag.Minute) bool { return m.Start.Before(created) })
}

// stateOf asks all partitions of a queue for their present state.
func (q *Queues) stateOf(ctx context.Context, row *v1.StoredQueue) (lag.State, error) {
	s := lag.State{Paused: row.GetPaused(), RateLimit: lag.NoLimit, Concurrency: lag.NoLimit, Recent: lag.Work{Seconds: rateSeconds}}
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
	err := q.each(ctx, CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		id := routing.Partition{Namespace: row.GetNamespace(), Queue: row.GetName(), Number: n}
		return q.callRemaining(ctx, id, func(peer v1.MatchingServiceServer) error {
			d, err := peer.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n, OnlyIfLoaded: true, WithActivity: true})
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			counts, a := d.GetPartition().GetCounts(), d.GetActivity()
			s.Ready += counts.GetReady()
			s.Leased += counts.GetLeased()
			s.Held, s.Delayed, s.Dead = s.Held+counts.GetHeld(), s.Delayed+counts.GetDelayed()+counts.GetRetrying(), s.Dead+counts.GetDead()
			s.Retrying += counts.GetRetrying()
			s.Age = max(s.Age, d.GetStats().GetBacklogAge().AsDuration())
			// A redriven task is as much new work as an added one.
			s.Recent.Added += (d.GetStats().GetAddRate() + d.GetReviveRate()) * rateSeconds
			if s.Operators = append(s.Operators, d.GetMovers()...); d.GetReviveRate() > 0 {
				s.Operators = append(s.Operators, id.Queue)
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
	})
	trend.SetWorkers(&s, workers)
	// The store counts every lease, but those of silent workers must not look like work in progress.
	s.Leased -= s.Silent.Tasks
	s.Burst = max(s.Recent.Added-float64(workers.GetAdded()), 0)
	s.DeadLetters = use.OnlyLetters()
	s.Now = time.Unix(0, q.now())
	return s, err
}

func explanationProto(row *v1.StoredQueue, s *lag.State, e *lag.Explanation) *v1.QueueExplanation {
	out := &v1.QueueExplanation{
		Behind: e.Behind, Cause: v1.QueueExplanation_Cause(e.Cause), Summary: e.Summary, SinceOrEarlier: e.OrEarlier,
		BacklogAge: durationpb.New(s.Age), Ready: s.Ready, Leased: s.Leased + s.Silent.Tasks, AddRate: e.AddRate, CompleteRate: e.CompleteRate, FailRate: e.FailRate,
		Held: s.Held, Delayed: s.Delayed - s.Retrying, Retrying: s.Retrying, Dead: s.Dead, NextStep: nextStep(row, s, e),
		ReleaseRate: e.ReleaseRate, Outgoing: s.Outgoing,
		Workers: &v1.WorkerDemand{Present: int32(s.Workers), Wanted: int32(e.Wanted), RatePerWorker: e.PerWorker, CappedBy: v1.QueueExplanation_Cause(e.CappedBy)},
	}
	if e.Behind {
		out.Since = timestamppb.New(e.Since)
	}
	if silent := s.Silent; silent.Tasks > 0 {
		out.Silent = &v1.SilentLeases{
			Tasks: silent.Tasks, WorkerCount: int32(silent.Workers), Workers: silent.Names, SilentFor: durationpb.New(silent.For),
			Until: timestamppb.New(s.Now.Add(silent.Left)), ReleaseCommand: releaseCommand(newScene(row)),
		}
		// Silent workers use up a concurrency limit and the slots of their keys, and raising those is no cure.
		if out.NextStep == "" || slices.Contains([]lag.Cause{lag.None, lag.ConcurrencyLimit, lag.Held}, e.Cause) || e.Cause == lag.Stalled && s.Leased == 0 {
			out.NextStep = out.Silent.ReleaseCommand
		}
	}
	if e.DoneIn > 0 {
		out.DoneIn = durationpb.New(e.DoneIn)
	}
	if e.Pace > 0 {
		out.Workers.ToKeepUp, out.Workers.ToFinishInHour = proto.Int32(int32(e.KeepUp)), proto.Int32(int32(e.InHour))
	}
	return out
}

// releaseCommand returns a command that takes back the tasks of silent workers.
func releaseCommand(sc *forecast.Scene) string {
	return sc.Command("task update", []string{sc.Queue}, "--release", "--silent")
}

// nextStep returns a command that removes a cause, or shows more about it.
func nextStep(row *v1.StoredQueue, s *lag.State, e *lag.Explanation) string {
	sc := newScene(row)
	command := func(name string, flags ...string) string { return sc.Command(name, []string{row.GetName()}, flags...) }
	raise := func(flag, prefix string, limit float64) string {
		if limit *= 2; limit == 0 {
			limit = 1
		}
		// A limit below what is added would mend nothing, and the backlog needs some room too.
		if need := 1.25 * min(e.Inflow, e.AddRate); flag == "--rate-limit" && need > limit {
			limit = math.Ceil(need)
		} else if flag == "--concurrency" && e.CompleteRate > 0 {
			limit = min(max(limit, math.Ceil(limit/2*need/e.CompleteRate)), math.MaxInt32)
		}
		return command("queue update", flag, prefix+strconv.FormatFloat(limit, 'f', -1, 64))
	}
	if (e.Cause == lag.RateLimit || e.Cause == lag.ConcurrencyLimit) && e.DoneIn > 0 && e.DoneIn <= soonDone {
		return ""
	}
	switch e.Cause {
	case lag.Paused:
		return command("queue resume")
	case lag.NoWorkers:
		return command("work") + " -- PROGRAM"
	case lag.RateLimit:
		// The queue's own limit is to blame if it is nearly reached, or if there is no other.
		l := sc.Limits
		if l.Rate != nil && (e.CompleteRate+e.FailRate >= *l.Rate/2 || l.FairnessRate == nil && len(l.FairnessRates) == 0) {
			return raise("--rate-limit", "", *l.Rate)
		}
		if l.FairnessRate != nil && len(l.FairnessRates) == 0 {
			return raise("--fairness-rate-limit", "", *l.FairnessRate)
		}
		if l.FairnessRate == nil && len(l.FairnessRates) == 1 {
			for key, limit := range l.FairnessRates {
				return raise("--fairness-limit", key+"=", limit)
			}
		}
		// Which of several limits of fairness keys it is, is not known here.
		return command("queue describe")
	case lag.ConcurrencyLimit:
		return raise("--concurrency", "", float64(max(s.Concurrency, 0)))
	case lag.WorkersGone:
		return command("queue describe")
	case lag.Failures, lag.Stalled:
		return troubleCommand(sc, e)
	case lag.DeadLetters:
		return command("queue errors")
	case lag.Blocked:
		if s.Held == 0 {
			return command("queue describe") // It names the destinations.
		}
		if s.KeysStopped {
			return raise("--key-concurrency", "", 0)
		}
		return command("task list", "--state", "dead")
	case lag.Expired:
		return command("task list", "--state", "expired")
	case lag.Held:
		// A task that has failed keeps its key, and holds up those that depend on it.
		if s.Dead+s.Retrying > 0 {
			return command("queue errors")
		}
		return command("task list", "--state", "held")
	}
	switch {
	case e.Expiring:
		return command("work") + " -- PROGRAM"
	case e.Cause == lag.None && s.Dead > 0:
		return command("queue errors")
	case e.Cause == lag.None && s.Delayed > 0:
		return command("task list", "--state", "delayed,retrying")
	}
	return ""
}

// troubleCommand returns a command that shows the attempts that come to nothing.
func troubleCommand(sc *forecast.Scene, e *lag.Explanation) string {
	queue := []string{sc.Queue}
	switch {
	case e.PutBack:
		return sc.Command("task list", queue, "--state", "leased,delayed")
	case e.Cause == lag.Stalled:
		return sc.Command("task list", queue, "--state", "leased")
	}
	return sc.Command("queue errors", queue)
}

func minutesProto(minutes []lag.Minute) []*v1.QueueMinute {
	out := make([]*v1.QueueMinute, len(minutes))
	for i, m := range minutes {
		out[i] = &v1.QueueMinute{
			Start: timestamppb.New(m.Start), Recorded: &durationpb.Duration{Seconds: int64(m.Seconds)}, BacklogAge: durationpb.New(m.Age), Ready: m.Ready,
			Added: int64(m.Added), Completed: int64(m.Completed), Failed: int64(m.Failed), Workers: int32(m.Workers),
		}
	}
	return out
}
