package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
	"github.com/switchyard-dev/switchyard/steps"
)

const runsQueue = "runs"

// runs are tasks with steps, children and a signal.
type runs struct {
	l      *load
	events []history.RunEvent
}

func startRuns(l *load) *runs {
	r := &runs{l: l}
	l.create(runsQueue, &v1.QueueConfig{})
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "run", r.handle)
	switchyard.HandleResult(mux, "child", func(_ context.Context, job *switchyard.Job, e history.RunEvent) (string, error) {
		r.saw(history.ChildRan, e.Task, e.Name, job.ID)
		return job.ID, nil
	})
	l.work(l.client, runsQueue, mux)
	l.produce(r.follow)
	return r
}

func (r *runs) saw(op history.RunOp, task, name, value string) {
	r.events = append(r.events, history.RunEvent{Op: op, Task: task, Name: name, Value: value, At: time.Now().UnixNano()})
}

// follow adds a run, signals it, and waits for its end.
func (r *runs) follow() {
	client := r.l.client
	task := switchyard.TaskRef{Queue: runsQueue, ID: switchyard.NewID()}
	do := func(op history.RunOp, name, value string, call func(context.Context) error) {
		if err := repeat(patience, call); err != nil {
			r.l.w.fail(verdict.Unsettled, "run %s is not %s: %v", task.ID, op, err)
		}
		r.saw(op, task.ID, name, value)
	}
	do(history.RunAdded, "", "", func(ctx context.Context) error {
		_, err := client.Add(ctx, runsQueue, switchyard.Task{ID: task.ID, Kind: "run", Payload: []byte("null")})
		return err
	})
	time.Sleep(rand.N(2 * time.Second))
	do(history.SignalSent, "go", task.ID, func(ctx context.Context) error { return client.Signal(ctx, task, "go", task.ID) })
	do(history.RunEnded, "", "", func(ctx context.Context) error {
		received, err := switchyard.AwaitResult[string](ctx, client, task)
		if err == nil {
			r.saw(history.SignalReceived, task.ID, "go", received)
		}
		return err
	})
	r.l.w.result.Tasks++
}

// handle returns the signal that it has received.
func (r *runs) handle(ctx context.Context, job *switchyard.Job, _ any) (string, error) {
	began := time.Now().UnixNano()
	value, err := steps.Run(ctx, "work", func(context.Context) (string, error) {
		if rand.IntN(10) == 0 {
			return "", errOnPurpose
		}
		value := switchyard.NewID()
		r.events = append(r.events, history.RunEvent{Op: history.StepRan, Task: job.ID, Name: "work", Value: value, At: began})
		return value, nil
	})
	if err != nil {
		return "", err
	}
	r.saw(history.StepReturned, job.ID, "work", value)
	if err := steps.Sleep(ctx, "nap", 500*time.Millisecond); err != nil {
		return "", err
	}
	var children []switchyard.Task
	for i := range 2 {
		child, err := switchyard.NewTask("child", history.RunEvent{Task: job.ID, Name: fmt.Sprint(i)})
		r.l.w.must(err)
		children = append(children, child)
	}
	ids, err := steps.Gather[string](ctx, "children", runsQueue, children...)
	if err != nil {
		return "", err
	}
	for i, id := range ids {
		r.saw(history.ChildStarted, job.ID, fmt.Sprint(i), id)
	}
	received, _, err := steps.Receive[string](ctx, "go", steps.NoTimeout)
	return received, err
}

func (r *runs) judge() {
	violations := history.CheckRuns(r.events)
	r.l.w.say("queue %s: %d events, %d violations", runsQueue, len(r.events), len(violations))
	if len(violations) > 0 {
		r.l.w.fail(verdict.Safety, "queue %s: %v", runsQueue, violations[0])
	}
}
