package explain_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/explain"
)

// provider has the queues "q" and "other", which use the limit "provider".
type provider struct {
	*matchingtest.Fixture
	down *atomic.Bool
}

func twoPerSecond() *v1.LimitConfig {
	return &v1.LimitConfig{Breaker: true, Rates: []*v1.LimitRate{{Name: "requests", Amount: 120, Per: durationpb.New(time.Minute)}}}
}

func withProvider(t *testing.T, limit *v1.LimitConfig, queue *v1.QueueConfig, test func(provider)) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1})
		if limit != nil {
			_, err := f.PutLimit(f.Ctx, &v1.PutLimitRequest{Namespace: "default", Name: "provider", Config: limit})
			require.NoError(t, err)
			queue.Limit = new("provider")
		}
		f.CreateWith("q", queue)
		f.CreateWith("other", queue)
		test(provider{f, &atomic.Bool{}})
	})
}

// serve starts four workers for "q".
func (p provider) serve(run time.Duration) (stop func()) {
	return p.Handle(4, run, func(task *v1.LeasedTask) {
		if p.down.Load() {
			p.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "500"})
			return
		}
		_, _ = p.CompleteTasks(p.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{task.GetLeaseToken()}})
	})
}

// compete gives "other" a backlog and a worker.
func (p provider) compete() (stop func()) {
	p.Add("other", matchingtest.SharedSpecs(200, "big", 0)...)
	ctx, cancel := context.WithCancel(p.Ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			resp, _ := p.PollTasks(ctx, matchingtest.PollRequest("other", 1, 5*time.Second))
			for _, task := range resp.GetTasks() {
				_, _ = p.CompleteTasks(p.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "other", LeaseTokens: [][]byte{task.GetLeaseToken()}})
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// backlog returns the ID of its last task.
func (p provider) backlog(n int) string {
	return p.AddSpecs(n, func(_ int, s *v1.TaskSpec) { s.FairnessKey = "small" })[n-1].GetId()
}

// requireBlames checks that a task and its queue both name the limit first, and that no workers are asked for.
func (p provider) requireBlames(id, cause string, queueCause v1.QueueExplanation_Cause) *v1.ExplainTaskResponse {
	p.Helper()
	task := p.Explain(id, nil)
	require.Equal(p, v1.WaitCause_WAIT_CAUSE_LIMIT, task.GetReasons()[0].GetCause(), "%v", task)
	require.Equal(p, cause, task.GetReasons()[0].GetFindings()[0].GetCause())
	resp, err := p.ExplainQueue(p.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q", WhatIf: &v1.WhatIf{MoreWorkers: 10}})
	require.NoError(p, err)
	e := resp.GetExplanation()
	require.Equal(p, cause, e.GetFindings()[0].GetCause(), e.GetSummary())
	require.Equal(p, queueCause, e.GetCause())
	require.True(p, e.GetWorkers().GetMoreWouldNotHelp())
	require.LessOrEqual(p, e.GetWorkers().GetWanted(), e.GetWorkers().GetPresent())
	require.NotContains(p, e.GetNextStep(), "queue update")
	p.Log(task.GetReasons()[0].GetText(), " / ", e.GetSummary(), " / ", e.GetNextStep())
	return task
}

// requireStartsAsForecast lets virtual time pass until the task has started.
func (p provider) requireStartsAsForecast(id string, start *v1.Estimate) {
	p.Helper()
	require.False(p, start.GetAtLeast())
	began := time.Now()
	for time.Since(began) < 2*time.Minute {
		got, err := p.GetTask(p.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: id})
		if err != nil || got.GetTask().GetState() != v1.TaskState_TASK_STATE_READY {
			break
		}
		time.Sleep(500 * time.Millisecond)
	}
	require.InEpsilon(p, time.Since(began).Seconds(), start.GetWait().AsDuration().Seconds(), 0.2)
}

func (p provider) problems() (found []lag.Problem) {
	for _, problem := range p.QueueProblems(p.Ctx, time.Hour).Found {
		if !problem.Secondary {
			found = append(found, problem.Problem)
		}
	}
	return found
}

func TestExplain_namesWhoUsesUpALimitAndForecastsTheStart(t *testing.T) {
	// Neither of the queue's own rate limits is reached.
	withProvider(t, twoPerSecond(), &v1.QueueConfig{RateLimit: new(50.0), KeyRateLimit: new(20.0)}, func(p provider) {
		id := p.backlog(30)
		defer p.compete()()
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(10 * time.Second)
		task := p.requireBlames(id, "limit_used_up", v1.QueueExplanation_CAUSE_RATE_LIMIT)
		why := task.GetReasons()[0]
		require.Equal(p, "provider", why.GetFindings()[0].GetLimit())
		require.Len(p, why.GetFindings()[0].GetLimitUsers(), 2)
		require.Contains(p, why.GetText(), `% by fairness key "big" in queue "other"`)
		require.Equal(p, "show_limit", why.GetRemedies()[0].GetAction())

		reader := &access.Identity{Grants: []access.Grant{{Rights: access.Read, Namespace: "default", Queues: []string{"q"}}}}
		seen, err := p.ExplainTask(access.WithViewer(p.Ctx, reader), &v1.ExplainTaskRequest{Namespace: "default", Queue: "q", Id: id})
		require.NoError(p, err)
		require.Contains(p, seen.String(), "small")
		require.NotRegexp(p, "big|other", seen.String())

		p.requireStartsAsForecast(id, task.GetStart())
	})
}

func TestExplain_doesNotPutTheBacklogOfADearTenantAheadOfANewOne(t *testing.T) {
	limit := &v1.LimitConfig{Rates: []*v1.LimitRate{{Name: "tokens", Amount: 60_000, Per: durationpb.New(time.Minute)}}}
	withProvider(t, limit, &v1.QueueConfig{}, func(p provider) {
		add := func(tenant string, n int, tokens float64) string {
			return p.AddSpecs(n, func(_ int, s *v1.TaskSpec) {
				s.FairnessKey = tenant
				s.Cost = map[string]float64{"tokens": tokens}
			})[n-1].GetId()
		}
		add("cheap", 1000, 50)
		add("dear", 200, 1000)
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(20 * time.Second)
		id := add("new", 10, 1000)
		time.Sleep(100 * time.Millisecond)
		p.requireStartsAsForecast(id, p.Explain(id, nil).GetStart())
	})
}

func TestExplain_blamesAQueuesOwnRateLimitIfThatIsTighter(t *testing.T) {
	withProvider(t, twoPerSecond(), &v1.QueueConfig{RateLimit: new(0.5)}, func(p provider) {
		id := p.backlog(50)
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(35 * time.Second)
		require.Equal(p, v1.WaitCause_WAIT_CAUSE_RATE_LIMIT, p.Explain(id, nil).GetReasons()[0].GetCause())
		resp, err := p.ExplainQueue(p.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(p, err)
		require.Equal(p, "rate_limit", resp.GetExplanation().GetFindings()[0].GetCause())
	})
}

func TestExplain_addsTheHoldOfALimitToTheWait(t *testing.T) {
	withProvider(t, twoPerSecond(), &v1.QueueConfig{}, func(p provider) {
		id := p.backlog(20)
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(3 * time.Second)
		hold := &v1.ChangeLimitRequest_Hold{Hold: int64(12 * time.Second)}
		_, err := p.ChangeLimit(p.Ctx, &v1.ChangeLimitRequest{Namespace: "default", Name: "provider", Change: hold})
		require.NoError(p, err)
		time.Sleep(2 * time.Second)
		task := p.requireBlames(id, "limit_held", v1.QueueExplanation_CAUSE_BACKING_OFF)
		resume := task.GetReasons()[0].GetRemedies()[0]
		require.Equal(p, "switchyard limit resume provider", resume.GetCommand())
		require.Less(p, resume.GetStart().GetWait().AsDuration(), task.GetStart().GetWait().AsDuration())
		p.requireStartsAsForecast(id, task.GetStart())
	})
}

func TestExplain_tellsALimitsConcurrencyFromItsRates(t *testing.T) {
	withProvider(t, &v1.LimitConfig{Concurrency: new(int32(2))}, &v1.QueueConfig{}, func(p provider) {
		id := p.backlog(50)
		defer p.serve(time.Second)()
		time.Sleep(10500 * time.Millisecond)
		task := p.requireBlames(id, "limit_concurrency", v1.QueueExplanation_CAUSE_CONCURRENCY_LIMIT)
		p.requireStartsAsForecast(id, task.GetStart())
	})
}

func TestExplain_reportsAStoppedBreakerUntilAProbeSucceeds(t *testing.T) {
	for name, limit := range map[string]*v1.LimitConfig{"of a limit": twoPerSecond(), "of a queue": nil} {
		t.Run(name, func(t *testing.T) {
			queue := &v1.QueueConfig{}
			if limit == nil {
				queue.Breaker = new(true)
			}
			withProvider(t, limit, queue, func(p provider) {
				p.down.Store(true)
				p.backlog(20)
				id := p.backlog(1)
				p.backlog(40)
				defer p.serve(100 * time.Millisecond)()
				time.Sleep(50 * time.Second)
				task := p.requireBlames(id, "breaker_stopped", v1.QueueExplanation_CAUSE_FAILURES)
				require.True(p, task.GetStart().GetAtLeast())
				require.Contains(p, p.problems(), lag.ProblemBreakerStopped)
				p.down.Store(false)
				time.Sleep(21 * time.Second)
				require.NotContains(p, p.problems(), lag.ProblemBreakerStopped)
			})
		})
	}
}

func TestExplain_saysThatALimitDoesNotExist(t *testing.T) {
	withProvider(t, twoPerSecond(), &v1.QueueConfig{}, func(p provider) {
		_, err := p.DeleteLimit(p.Ctx, &v1.DeleteLimitRequest{Namespace: "default", Name: "provider", Force: true})
		require.NoError(p, err)
		id := p.backlog(5)
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(50 * time.Second)
		task := p.requireBlames(id, "limit_missing", v1.QueueExplanation_CAUSE_BLOCKED)
		require.Equal(p, v1.WaitCause_WAIT_CAUSE_LIMIT, task.GetStart().GetNeverBecause())
		require.Equal(p, "create_limit", task.GetReasons()[0].GetRemedies()[0].GetAction())
		require.Equal(p, []lag.Problem{lag.ProblemLimitMissing}, p.problems())
	})
}

// withoutLimits is an engine whose limits never answer.
type withoutLimits struct {
	explain.Queues
	calls *atomic.Int32
}

func (w withoutLimits) LimitOfQueue(ctx context.Context, _ *v1.StoredQueue) (*v1.Limit, error) {
	w.calls.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestExplain_answersWhileALimitsOwnerCannotBeReached(t *testing.T) {
	withProvider(t, twoPerSecond(), &v1.QueueConfig{}, func(p provider) {
		id := p.backlog(50)
		defer p.serve(100 * time.Millisecond)()
		time.Sleep(2 * time.Second)
		calls := &atomic.Int32{}
		x := explain.New(withoutLimits{p.Inspector(), calls})
		task, err := x.ExplainTask(p.Ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: "q", Id: id})
		require.NoError(p, err)
		require.Equal(p, "limit_unreached", task.GetReasons()[0].GetFindings()[0].GetCause())
		require.True(p, task.GetStart().GetAtLeast())
		queue, err := x.ExplainQueue(p.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(p, err)
		require.Equal(p, "limit_unreached", queue.GetExplanation().GetFindings()[0].GetCause())

		p.CreateWith("plain", &v1.QueueConfig{})
		calls.Store(0)
		_, err = x.ExplainQueue(p.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "plain"})
		require.NoError(p, err)
		require.Zero(p, calls.Load(), "a queue without a limit asks for none")
	})
}
