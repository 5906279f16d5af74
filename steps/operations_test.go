package steps_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// shop charges, and then does what the kind of its task says.
type shop struct{ charges, shipments atomic.Int32 }

func (s *shop) HandleTask(ctx context.Context, job *switchyard.Job) error {
	broken := switchyard.NotRetryable(errors.New("broken"))
	if job.Kind == "plain" {
		return broken
	}
	if err := steps.Do(ctx, "charge", counting(&s.charges)); err != nil {
		return err
	}
	if job.Kind == "waits" {
		_, err := steps.First(ctx, steps.OnSignal("approved", nil), steps.OnSignal("rejected", nil))
		return err
	}
	return steps.Do(ctx, "ship 1", func(context.Context) error { return broken })
}

func listed(t *testing.T, yard *switchyardtest.Server, filter switchyard.TaskFilter) (tasks []string) {
	for task, err := range yard.Client.Tasks(t.Context(), "q", filter, switchyard.ListOptions{}) {
		require.NoError(t, err)
		tasks = append(tasks, task.Kind+"@"+task.Step)
	}
	slices.Sort(tasks)
	return tasks
}

func startShop(t *testing.T, config switchyard.QueueConfig, kinds ...string) (*switchyardtest.Server, *shop) {
	yard := switchyardtest.Start(t)
	_, err := yard.Client.Queues().Create(t.Context(), "q", config)
	require.NoError(t, err)
	for _, kind := range kinds {
		add(t, yard, switchyard.Task{Kind: kind})
	}
	s := &shop{}
	yard.Drain(t, s)
	return yard, s
}

func TestTasks_areListedAndGroupedWithTheirSteps(t *testing.T) {
	yard, _ := startShop(t, switchyard.QueueConfig{}, "plain", "waits", "fails")
	for step, want := range map[string][]string{
		"":         {"fails@ship 1", "plain@", "waits@approved"},
		"*":        {"fails@ship 1", "waits@approved"},
		"rejected": {"waits@approved"},
		"ship*":    {"fails@ship 1"},
		"ship":     nil,
		"charge":   nil,
	} {
		require.Equal(t, want, listed(t, yard, switchyard.TaskFilter{Step: step}), step)
	}
	groups, err := v1.NewQueueServiceClient(yard.Client.Conn()).ListErrorGroups(t.Context(), &v1.ListErrorGroupsRequest{Queue: "q", Filter: &v1.TaskFilter{Step: new("*")}})
	require.NoError(t, err)
	require.Len(t, groups.Groups, 1)
	require.Equal(t, "ship 1", groups.Groups[0].Steps.Top[0].Value)
}

func TestLimitDeadRuns_sparesTheTasksThatWaitForTheirDeadLetterQueue(t *testing.T) {
	yard := switchyardtest.Start(t)
	queues := yard.Client.Queues()
	_, err := queues.Create(t.Context(), "letters", switchyard.QueueConfig{MaxLength: 1})
	require.NoError(t, err)
	_, err = yard.Client.Add(t.Context(), "letters", switchyard.Task{Kind: "filler"})
	require.NoError(t, err)
	_, err = queues.Create(t.Context(), "q", switchyard.QueueConfig{Partitions: 2, DeadLetterQueue: "letters", DeadMaxCount: 2})
	require.NoError(t, err)
	work(t.Context(), t, yard.Client, "q", (&shop{}).HandleTask)
	runs := func() int { return len(listed(t, yard, switchyard.TaskFilter{Step: "*"})) }
	for i := range 6 {
		add(t, yard, switchyard.Task{Kind: "plain"})
		add(t, yard, switchyard.Task{Kind: "fails"})
		await.True(t, "the run is dead", func() bool { return runs() == i+1 })
	}

	_, err = queues.Update(t.Context(), "q", switchyard.QueueConfig{LimitDeadRuns: true}, "limit_dead_runs")
	require.NoError(t, err)
	await.True(t, "two runs are left", func() bool { return runs() == 2 })
	_, err = queues.Update(t.Context(), "q", switchyard.QueueConfig{DeadMaxAge: time.Millisecond}, "dead_max_age")
	require.NoError(t, err)
	await.True(t, "no run is left", func() bool { return runs() == 0 })

	_, err = queues.Update(t.Context(), "letters", switchyard.QueueConfig{}, "max_length")
	require.NoError(t, err)
	await.True(t, "all dead letters have arrived", func() bool {
		letters, err := queues.Describe(t.Context(), "letters")
		return err == nil && letters.Counts.Ready == 1+6
	})
}

func TestRerunFromStep_keepsEarlierStepsAndGetsLaterMessagesAgain(t *testing.T) {
	yard := switchyardtest.Start(t)
	var s shop
	var seen []string
	handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		if job.Kind == "child" {
			return job.SetResultJSON(s.charges.Add(1))
		}
		parts, err := steps.Gather[int](ctx, "parts", "", switchyard.Task{Kind: "child"})
		if err := cmp.Or(err, steps.Do(ctx, "ship", counting(&s.shipments)), approval(ctx)); err != nil {
			return err
		}
		m, err := steps.NextMessage[string](ctx, "feedback", 0, "chat")
		seen = append(seen, fmt.Sprint(parts, m))
		return err
	})
	task := add(t, yard, switchyard.Task{Kind: "k", KeepCompleted: time.Hour})
	_, err := yard.Client.Send(t.Context(), task, "chat", "thanks")
	require.NoError(t, cmp.Or(err, yard.Client.Signal(t.Context(), task, "approved", true)))
	yard.Drain(t, handler).RequireCompleted(t)

	_, err = yard.Client.RerunFromStep(t.Context(), task, "missing")
	require.Equal(t, reason.StepNotFound, reason.Of(err))
	_, err = yard.Client.RerunFromStep(t.Context(), task, "ship")
	require.NoError(t, err)
	yard.Drain(t, handler).RequireCompleted(t)
	require.Equal(t, []string{"[1] &{chat thanks}", "[1] &{chat thanks}"}, seen)
	require.EqualValues(t, 2, s.shipments.Load())
}

func TestRerunFromStep_theCopyGetsItsMessagesAgainAfterARedrive(t *testing.T) {
	yard := switchyardtest.Start(t)
	var seen []string
	var failure error
	handler := switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		seen = nil
		for _, name := range []string{"first", "second", "third"} {
			m, err := steps.NextMessage[string](ctx, name, 0, "chat")
			if err != nil {
				return err
			}
			seen = append(seen, m.Value)
		}
		return failure
	})
	task := add(t, yard, switchyard.Task{Kind: "k", KeepCompleted: time.Hour})
	sent := []string{"a", "b", "c"}
	for _, text := range sent {
		_, err := yard.Client.Send(t.Context(), task, "chat", text)
		require.NoError(t, err)
	}
	yard.Drain(t, handler).RequireCompleted(t)

	failure = switchyard.NotRetryable(errors.New("broken"))
	copied, err := yard.Client.RerunFromStep(t.Context(), task, "third")
	require.NoError(t, err)
	yard.Drain(t, handler)

	failure = nil
	require.NoError(t, yard.Client.RedriveFromStep(t.Context(), copied.Ref(), "first"))
	yard.Drain(t, handler)
	require.Equal(t, sent, seen)
}

func TestRedriveFromStep_discardsAMessageOnlyOnRequest(t *testing.T) {
	yard := switchyardtest.Start(t)
	var seen []string
	handler := switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		m, err := steps.NextMessage[string](ctx, "turn", 0, "chat")
		if err != nil {
			return err
		}
		seen = append(seen, m.Value)
		if m.Value == "b" {
			return approval(ctx)
		}
		return switchyard.NotRetryable(errors.New("broken"))
	})
	task := add(t, yard, switchyard.Task{Kind: "k"})
	for _, text := range []string{"a", "b"} {
		_, err := yard.Client.Send(t.Context(), task, "chat", text)
		require.NoError(t, err)
	}
	yard.Drain(t, handler)
	request := &v1.RedriveFromStepRequest{Queue: task.Queue, Id: task.ID, Step: "turn"}
	for _, receiver := range []string{"", "turn"} {
		request.DiscardReceived = receiver
		_, err := yard.Client.StepService().RedriveFromStep(t.Context(), request)
		require.NoError(t, err)
		yard.Drain(t, handler)
	}
	require.Equal(t, []string{"a", "a", "b"}, seen)
	_, err := yard.Client.StepService().RedriveFromStep(t.Context(), request)
	require.Equal(t, reason.TaskNotDead, reason.Of(err), "a repeated request must not discard the valid message")
}

func TestRedrive_fromAStepInBulkTakesLiveRunsOnlyByState(t *testing.T) {
	yard, s := startShop(t, switchyard.QueueConfig{Partitions: 2}, "plain", "waits", "fails", "fails")
	for _, c := range []struct {
		update           switchyard.TaskUpdate
		changed, skipped int64
	}{
		{switchyard.TaskUpdate{All: true}, 2, 1},
		{switchyard.TaskUpdate{Filter: switchyard.TaskFilter{Step: "rejected"}}, 0, 0},
		{switchyard.TaskUpdate{Filter: switchyard.TaskFilter{Step: "rejected", States: []switchyard.TaskState{switchyard.TaskHeld}}}, 1, 0},
	} {
		s.charges.Store(0)
		c.update.Action = switchyard.ActionRedrive
		c.update.FromStep = "charge"
		op, err := yard.Client.Queues().UpdateTasks(t.Context(), "q", c.update)
		require.NoError(t, err)
		op, err = yard.Client.Queues().WaitOperation(t.Context(), "q", op.ID)
		require.NoError(t, err)
		yard.Drain(t, s)
		require.Equal(t, []int64{c.changed, c.skipped, c.changed}, []int64{op.Changed, op.Skipped, int64(s.charges.Load())})
	}
}

func TestExplain_saysWhatARedriveOrAMessageWouldDo(t *testing.T) {
	yard := switchyardtest.Start(t)
	for want, handler := range map[string]switchyard.HandlerFunc{
		"--from-step ship": func(ctx context.Context, _ *switchyard.Job) error {
			return cmp.Or(steps.Do(ctx, "ship", func(context.Context) error { return switchyard.NotRetryable(errors.New("lost")) }),
				steps.Do(ctx, "clean up", counting(new(atomic.Int32))))
		},
		"a redrive repeats its effect": func(ctx context.Context, _ *switchyard.Job) error {
			_, err := steps.Run(ctx, "render", func(context.Context) ([]byte, error) { return make([]byte, 1<<20), nil })
			return err
		},
		"switchyard task send": func(ctx context.Context, _ *switchyard.Job) error {
			_, err := steps.NextMessage[any](ctx, "turn", day, "chat")
			return err
		},
	} {
		run := yard.Run(t, handler, switchyard.Task{Kind: "k"})
		explained, err := yard.Client.TaskService().ExplainTask(t.Context(), &v1.ExplainTaskRequest{Queue: run.Queue, Id: run.ID})
		require.NoError(t, err)
		require.Contains(t, explained.String(), want)
	}
}
