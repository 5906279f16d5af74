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
	"strings"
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
	random *rand.Rand
	// events has those of each generation, which is what lies between two continuations.
	events [][]event
	// keys has the steps by their keys, addresses those of waits by their places, and declared the waits that have been in a First.
	keys, addresses, declared sync.Map
}

// place is a step in one generation.
type place struct {
	generation int
	name       string
}

type generationKey struct{}

func placeOf(ctx context.Context, name string) place {
	return place{ctx.Value(generationKey{}).(int), name}
}

// gate ends each generation, so that the test knows which one a signal reaches.
var gate = wait{opMessage, "gate"}

func (r *replayed) handle(program *node) switchyard.HandlerFunc {
	return func(ctx context.Context, job *switchyard.Job) error {
		generation := len(job.Payload)
		ctx = context.WithValue(ctx, generationKey{}, generation)
		if err := r.finish(program.run(ctx, r, "p", string(job.Payload))); err != nil {
			return err
		}
		if _, err := r.first(ctx, gate); err != nil || generation == len(r.events)-1 {
			return err
		}
		return steps.ContinueAsNew(ctx, switchyard.Task{Payload: bytes.Repeat([]byte("+"), generation+1)})
	}
}

func (r *replayed) childQueue(generation int) string {
	return fmt.Sprint(r.task.Queue, "-children-", generation)
}

func (r *replayed) step(ctx context.Context, kind op, name, input string) (string, error) {
	fn := func(ctx context.Context) (string, error) {
		key := steps.Key(ctx, name)
		owner, _ := r.keys.LoadOrStore(key, placeOf(ctx, name))
		assert.Equal(r.t, placeOf(ctx, name), owner, "two steps have one key")
		calls := r.perform(name, input)
		switch {
		case kind == opFail:
			return "", switchyard.NotRetryable(errors.New("never"))
		case kind == opFlaky && calls%2 == 1:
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
		at := placeOf(ctx, w.name)
		r.addresses.Store(at, steps.Address(ctx, w.name))
		r.declared.Store(w, len(waits) > 1)
		all = append(all, map[op]steps.Wait{
			opSleep:   steps.OnSleep(w.name, r.length(at)),
			opSignal:  steps.OnSignal(w.name, &signal),
			opMessage: steps.OnMessage(w.name, &message, w.name),
			opGather:  steps.OnGather(w.name, &results, r.childQueue(at.generation), childrenOf(w, order)...),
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
func (r *replayed) length(at place) time.Duration {
	events := r.events[at.generation]
	index := slices.IndexFunc(events, func(e event) bool { return e.name == at.name })
	return time.Hour * time.Duration(cmp.Or(index+1, len(events)+1))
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

// signal sends one by its name or to its address.
func (r *replayed) signal(at place, value string) switchyard.Signaled {
	send := r.client.SendSignal
	receiver := at.name
	if r.random.IntN(2) == 0 {
		address, _ := r.addresses.Load(at)
		send, receiver = r.client.Answer, address.(string)
	}
	told, err := send(r.t.Context(), r.task, receiver, value)
	require.NoError(r.t, err)
	return told
}

// clickOldLinks answers all waits of the previous generation, whose names are now in use again.
func (r *replayed) clickOldLinks(generation int) {
	for at, address := range r.addresses.Range {
		if at.(place).generation == generation-1 {
			told, err := r.client.Answer(r.t.Context(), r.task, address.(string), "stale")
			require.True(r.t, told.Late || errors.Is(err, switchyard.ErrSignalExists), "%v: %+v, %v", at, told, err)
		}
	}
}

func (r *replayed) play(generation int) {
	for _, e := range r.events[generation] {
		r.suspendedAt(e.wait)
		if r.random.IntN(3) == 0 {
			r.clickOldLinks(generation)
		}
		r.end(generation, e.wait)
		for _, loser := range e.losers {
			told := r.signal(place{generation, loser.name}, "late")
			declared, _ := r.declared.Load(loser)
			require.True(r.t, told.Late || (told.Contested && declared == false), "%s: %+v", loser.name, told)
		}
	}
	r.suspendedAt(gate)
	_, err := r.client.Send(r.t.Context(), r.task, gate.name, "")
	require.NoError(r.t, err)
}

func (r *replayed) end(generation int, w wait) {
	ctx := r.t.Context()
	switch w.op {
	case opSignal:
		told := r.signal(place{generation, w.name}, w.value())
		told.Contested = false // A parallel branch may have had a wait too.
		require.Equal(r.t, switchyard.Signaled{State: switchyard.TaskHeld, Received: true}, told)
	case opMessage:
		_, err := r.client.Send(ctx, r.task, w.name, w.value())
		require.NoError(r.t, err)
	case opGather:
		r.completeChildren(r.childQueue(generation), w)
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

func (r *replayed) completeChildren(queue string, w wait) {
	tasks := r.client.TaskService()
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
	want := &standIn{outcome: outcome{effects: map[string][]string{}}, open: map[wait]chan wait{}}
	var events [][]event
	keysWanted := map[place]bool{}
	for generation := range 1 + random.IntN(3) {
		before := maps.Clone(want.effects)
		events = append(events, want.run(t, program, strings.Repeat("+", generation), random))
		for name, calls := range want.effects {
			if len(calls) > len(before[name]) {
				keysWanted[place{generation, name}] = true
			}
		}
	}

	added, err := client.Add(t.Context(), fmt.Sprint("q", seed), switchyard.Task{Kind: "program", MaxAttempts: 1})
	require.NoError(t, err)
	r := &replayed{outcome: outcome{effects: map[string][]string{}}, t: t, client: client, task: added.Ref(), random: random, events: events}
	stop := work(context.WithValue(t.Context(), attempt.RestartKey{}, true), t, client, r.task.Queue, r.handle(program))
	for generation := range events {
		r.play(generation)
	}
	completes(t, client, r.task)
	stop()
	require.Equal(t, want.result, r.result)
	require.Equal(t, want.effects, r.effects)
	keys := 0
	for range r.keys.Range {
		keys++
	}
	require.Len(t, keysWanted, keys, "each step has one key")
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
