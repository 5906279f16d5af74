package explain

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
)

const (
	// historyWait is how long a call that can do without the history waits for it.
	historyWait = 2 * time.Second
	// listWait is how long a list waits for the partitions of its queues. One that does not answer must not hide the others.
	listWait = 5 * time.Second
)

// ExplainQueue says whether a queue is behind, why, and how many workers it needs.
func (x *Explainer) ExplainQueue(ctx context.Context, req *v1.ExplainQueueRequest) (*v1.ExplainQueueResponse, error) {
	row, err := x.queues.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	trends := x.trendsIfAny(ctx, req.GetNamespace(), req.GetQueue())
	state, err := x.stateOf(ctx, row)
	if err != nil {
		return nil, err
	}
	x.addDetails(ctx, row, &state)
	if state.DeadLetters && state.Ready > 0 && state.Workers == 0 {
		state.Origins, state.LettersHaveHandlers = x.origins(ctx, row)
	}
	e := x.judge(row, &state, minutesOf(row, trends, 0), lag.Options{LateAfter: req.GetLateAfter().AsDuration(), DrainTime: req.GetDrainTime().AsDuration()})
	x.addStrayKeys(ctx, row, &e)
	resp := &v1.ExplainQueueResponse{Explanation: explanationProto(row, &state, &e)}
	// Autoscalers ask every few seconds, so the backlog is simulated only for those who want a forecast.
	if req.GetWhatIf() != nil {
		if resp.Forecast, err = x.forecastQueue(ctx, row, req.GetWhatIf(), &state, &e); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// GetQueueHistory returns the last hour of a queue.
func (x *Explainer) GetQueueHistory(ctx context.Context, req *v1.GetQueueHistoryRequest) (*v1.GetQueueHistoryResponse, error) {
	row, err := x.queues.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	trends, err := x.trends(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	return &v1.GetQueueHistoryResponse{Minutes: minutesProto(minutesOf(row, trends, 0))}, nil
}

// ListQueueHistories explains the queues of a namespace that need attention most.
func (x *Explainer) ListQueueHistories(ctx context.Context, req *v1.ListQueueHistoriesRequest) (*v1.ListQueueHistoriesResponse, error) {
	names, more, err := x.chooseQueues(ctx, req)
	if err != nil {
		return nil, err
	}
	trends := x.trendsIfAny(ctx, req.GetNamespace(), names...)
	resp := &v1.ListQueueHistoriesResponse{More: more}
	var mu sync.Mutex
	ranks := map[string]lag.Rank{}
	wait, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	err = x.queues.Each(wait, int32(len(names)), func(ctx context.Context, i int32) error {
		entry := &v1.ListQueueHistoriesResponse_Entry{Queue: names[i]}
		row, err := x.queues.GetRow(ctx, req.GetNamespace(), names[i])
		if reason.Of(err) == reason.QueueNotFound || row.GetDeleting() {
			return nil
		}
		minutes := minutesOf(row, trends, int(i))
		entry.Minutes = minutesProto(minutes)
		var state lag.State
		if err == nil {
			state, err = x.stateOf(ctx, row)
		}
		// A queue that cannot be reached needs attention too.
		rank := lag.Rank{Name: names[i], Unreached: true}
		if err == nil {
			x.addDetails(ctx, row, &state)
			e := x.judge(row, &state, minutes, lag.Options{LateAfter: req.GetLateAfter().AsDuration()})
			entry.Explanation = explanationProto(row, &state, &e)
			rank = lag.Rank{Name: names[i], Behind: e.Behind, Cause: e.Cause, Harm: lag.Harm(&state, &e), Dead: state.Dead, Age: state.Age, Rate: e.AddRate + e.CompleteRate}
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

// chooseQueues returns the queues for a list: those that the history owner ranks highest, then others by name.
func (x *Explainer) chooseQueues(ctx context.Context, req *v1.ListQueueHistoriesRequest) (names []string, more bool, err error) {
	ns, limit, viewer := req.GetNamespace(), int(req.GetLimit()), access.Viewer(ctx)
	wanted := func(name string) bool {
		return strings.Contains(name, req.GetContains()) && viewer.May(access.Read, ns, name) && !slices.Contains(names, name)
	}
	// One name beyond the limit shows whether there are more.
	rank := &v1.RankQueuesRequest{Namespace: ns, Prefix: req.GetPrefix(), Contains: req.GetContains(), LateAfter: req.GetLateAfter()}
	for left := true; left && len(names) <= limit; {
		var page *v1.RankQueuesResponse
		err := x.queues.CallOwner(ctx, trend.Home, func(owner v1.MatchingServiceServer) (err error) {
			page, err = owner.RankQueues(ctx, rank)
			return err
		})
		if err != nil {
			return nil, false, err
		}
		for _, name := range page.GetQueues() {
			if len(names) <= limit && wanted(name) {
				names = append(names, name)
			}
		}
		left, rank.Skip = page.GetMore(), rank.Skip+int32(len(page.GetQueues()))
	}
	if len(names) <= limit {
		rest, err := x.queues.QueueNames(ctx, ns, req.GetPrefix(), limit+1-len(names), wanted)
		if err != nil {
			return nil, false, err
		}
		names = append(names, rest...)
	}
	return names[:min(len(names), limit)], len(names) > limit, nil
}

// trends reads the last hour of some queues.
func (x *Explainer) trends(ctx context.Context, namespace string, names ...string) (resp *v1.ReadTrendsResponse, err error) {
	err = x.queues.CallOwner(ctx, trend.Home, func(owner v1.MatchingServiceServer) (err error) {
		resp, err = owner.ReadTrends(ctx, &v1.ReadTrendsRequest{Namespace: namespace, Queues: names, Minutes: trend.Minutes})
		return err
	})
	return resp, err
}

// trendsIfAny is like trends, but returns nil if the history cannot be read soon.
func (x *Explainer) trendsIfAny(ctx context.Context, namespace string, names ...string) *v1.ReadTrendsResponse {
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	resp, _ := x.trends(ctx, namespace, names...)
	return resp
}

// minutesOf returns the minutes of queue i of trends. Earlier minutes may belong to a deleted queue with the same name.
func minutesOf(row *v1.StoredQueue, trends *v1.ReadTrendsResponse, i int) []lag.Minute {
	created := row.GetCreatedAt().AsTime().Truncate(time.Minute)
	return slices.DeleteFunc(trend.Decode(trends, i), func(m lag.Minute) bool { return m.Start.Before(created) })
}

// forecastQueue predicts when a queue will catch up, with and without a change.
func (x *Explainer) forecastQueue(ctx context.Context, row *v1.StoredQueue, change *v1.WhatIf, state *lag.State, verdict *lag.Explanation) (*v1.QueueForecast, error) {
	release, err := acquire(ctx, x.forecasts)
	if err != nil {
		return nil, err
	}
	defer release()
	sc := newScene(row)
	addVerdict(sc, verdict)
	if err := x.surveyOthers(ctx, row, sc, -1); err != nil {
		return nil, err
	}
	sc.SetLimit(state.Limit, state.Now)
	done, err := acquire(ctx, x.simulations)
	if err != nil {
		return nil, err
	}
	defer done()
	outcome := func(w forecast.WhatIf) *v1.QueueForecast_Outcome {
		o := sc.CatchUp(w)
		return &v1.QueueForecast_Outcome{CaughtUp: estimateProto(o.CaughtUp), LimitedBy: v1.WaitCause(o.LimitedBy), Workers: int32(o.Workers)}
	}
	return &v1.QueueForecast{Present: outcome(forecast.WhatIf{}), Changed: outcome(whatIfOf(change)), Basis: basisProto(sc.Basis())}, nil
}
