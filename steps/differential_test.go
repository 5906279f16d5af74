package steps_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// replayed runs a program on the real server, and starts it again after every record.
type replayed struct {
	outcome
	t      *testing.T
	client *switchyard.Client
	task   switchyard.TaskRef
	events []wait
	keys   sync.Map
}

func (r *replayed) step(ctx context.Context, kind op, name, input string) (string, error) {
	fn := func(ctx context.Context) (string, error) {
		key := steps.Key(ctx, name)
		owner, _ := r.keys.LoadOrStore(key, name)
		assert.Equal(r.t, name, owner, "two steps have one key")
		calls := r.perform(name, input)
		switch {
		case kind == opFail:
			return "", switchyard.NotRetryable(errors.New("never"))
		case kind == opFlaky && calls == 1:
			return "", errors.New("not yet")
		}
		return input + "<" + name + ">", nil
	}
	if kind == opFlaky {
		return steps.RunWith(ctx, name, steps.Options{MaxAttempts: 2, Retry: &switchyard.RetryPolicy{NoBackoff: true}}, fn)
	}
	return steps.Run(ctx, name, fn)
}

func (r *replayed) first(ctx context.Context, waits ...wait) (string, error) {
	var signal string
	var message steps.Message[string]
	var results []string
	order := slices.Collect(maps.Keys(customers))
	var all []steps.Wait
	for _, w := range waits {
		all = append(all, map[op]steps.Wait{
			opSleep:   steps.OnSleep(w.name, r.length(w)),
			opSignal:  steps.OnSignal(w.name, &signal),
			opMessage: steps.OnMessage(w.name, &message, w.name),
			opGather:  steps.OnGather(w.name, &results, r.task.Queue+"-children", childrenOf(w, order)...),
		}[w.op])
	}
	name, err := steps.First(ctx, all[0], all[1:]...)
	if results == nil {
		return name + ":" + signal + message.Value, err
	}
	byCustomer := map[string]string{}
	for i, customer := range order {
		byCustomer[customer] = results[i]
	}
	return fmt.Sprint(name, ":", byCustomer), err
}

func childrenOf(w wait, customers []string) (tasks []switchyard.Task) {
	for _, customer := range customers {
		tasks = append(tasks, switchyard.Task{Kind: w.name, Payload: []byte(customer)})
	}
	return tasks
}

// length gives sleeps their deadlines in the order in which they are to end.
func (r *replayed) length(w wait) time.Duration {
	return time.Hour * time.Duration(cmp.Or(slices.Index(r.events, w)+1, len(r.events)+1))
}

// suspendedAt waits until the task is suspended with an open wait.
func (r *replayed) suspendedAt(w wait) {
	await.True(r.t, "the task waits at "+w.name, func() bool {
		list, err := r.client.StepService().ListSteps(r.t.Context(), &v1.ListStepsRequest{Queue: r.task.Queue, Id: r.task.ID})
		require.NoError(r.t, err)
		task, err := r.client.Get(r.t.Context(), r.task.Queue, r.task.ID)
		require.NoError(r.t, err)
		require.Empty(r.t, task.LastError)
		return task.State == switchyard.TaskHeld && slices.ContainsFunc(list.Steps, func(s *v1.Step) bool { return s.Name == w.name })
	})
}

func (r *replayed) end(w wait) {
	ctx := r.t.Context()
	r.suspendedAt(w)
	switch w.op {
	case opSignal:
		require.NoError(r.t, r.client.Signal(ctx, r.task, w.name, w.value()))
	case opMessage:
		_, err := r.client.Send(ctx, r.task, w.name, w.value())
		require.NoError(r.t, err)
	case opGather:
		r.completeChildren(w)
	default:
		_, err := r.client.TaskService().RescheduleTask(ctx, &v1.RescheduleTaskRequest{Queue: r.task.Queue, Id: r.task.ID})
		require.NoError(r.t, err)
	}
	await.True(r.t, w.name+" has ended", func() bool {
		list, err := r.client.StepService().ListSteps(ctx, &v1.ListStepsRequest{Queue: r.task.Queue, Id: r.task.ID})
		require.NoError(r.t, err)
		return slices.ContainsFunc(list.Steps, func(s *v1.Step) bool { return s.Name == w.name && s.Order != nil })
	})
}

func (r *replayed) completeChildren(w wait) {
	tasks := r.client.TaskService()
	queue := r.task.Queue + "-children"
	for range customers {
		polled, err := tasks.PollTasks(r.t.Context(), &v1.PollTasksRequest{Queue: queue, Kinds: []string{w.name}, OnlyKinds: true})
		require.NoError(r.t, err)
		require.Len(r.t, polled.Tasks, 1)
		child := polled.Tasks[0]
		result := &v1.Value{Payload: fmt.Appendf(nil, "%q", bytes.ToUpper(child.Payload)), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}
		_, err = tasks.CompleteTasks(r.t.Context(), &v1.CompleteTasksRequest{Queue: queue, LeaseTokens: [][]byte{child.LeaseToken}, Results: []*v1.Value{result}})
		require.NoError(r.t, err)
	}
}

// work runs a worker until the returned function is called, or the test ends.
func work(ctx context.Context, t testing.TB, client *switchyard.Client, queue string, handler switchyard.HandlerFunc) (stop func()) {
	return workWithLog(ctx, t, client, queue, io.Discard, handler)
}

func workWithLog(ctx context.Context, t testing.TB, client *switchyard.Client, queue string, log io.Writer, handler switchyard.HandlerFunc) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	worker := switchyard.NewWorker(client, queue, handler, switchyard.WorkerOptions{TaskLogs: true, Logger: slog.New(slog.NewTextHandler(log, nil))})
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, worker.Run(ctx)) })
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func compare(t *testing.T, client *switchyard.Client, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	program := &node{opSequence, []*node{draw(random, 3), draw(random, 2), {op: opStep}}}
	want, events := runOnStandIn(t, program, random)

	added, err := client.Add(t.Context(), fmt.Sprint("q", seed), switchyard.Task{Kind: "program", MaxAttempts: 1})
	require.NoError(t, err)
	r := &replayed{outcome: outcome{effects: map[string][]string{}}, t: t, client: client, task: added.Ref(), events: events}
	stop := work(context.WithValue(t.Context(), attempt.RestartKey{}, true), t, client, r.task.Queue, func(ctx context.Context, _ *switchyard.Job) error {
		return r.finish(program.run(ctx, r, "p", ""))
	})
	for _, w := range events {
		r.end(w)
	}
	completes(t, client, r.task)
	stop()
	require.Equal(t, want.result, r.result)
	require.Equal(t, want.effects, r.effects)
	keys := 0
	for range r.keys.Range {
		keys++
	}
	require.Len(t, r.effects, keys, "each step has one key")
}

func comparePrograms(t *testing.T, from, to uint64) {
	client := switchyardtest.Start(t).Client
	var running sync.WaitGroup
	const beside = 8
	for offset := range uint64(beside) {
		running.Go(func() {
			for seed := from + offset; seed < to; seed += beside {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { compare(t, client, seed) })
			}
		})
	}
	running.Wait()
}

func TestPrograms_doWhatTheyWouldWithoutARestart(t *testing.T) {
	comparePrograms(t, 0, 50)
}

func TestManyPrograms_doWhatTheyWouldWithoutARestart(t *testing.T) {
	tier.Declare(t, tier.Verify)
	const perServer = 100
	for from := uint64(0); from < 2000; from += perServer {
		t.Run(fmt.Sprint("from ", from), func(t *testing.T) { comparePrograms(t, from, from+perServer) })
	}
}
