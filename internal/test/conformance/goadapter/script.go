package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
)

// operation is an element of a script; see docs/reference/protocol-steps.md.
type operation struct {
	Op, Name, Until, Fail string
	Value                 any
	Attempts              int
	Integer               bool
	Seconds               *seconds
	Signals               []string
	Ops                   []operation
	Children              []struct {
		Kind, Queue string
		Payload     json.RawMessage
	}
}

type script struct {
	Dir string
	job *switchyard.Job
}

var taskLog = slog.New(switchyard.LogHandler(slog.DiscardHandler))

func runScript(ctx context.Context, job *switchyard.Job, s script) ([]any, error) {
	s.job = job
	data, err := os.ReadFile(filepath.Join(s.Dir, "script.json"))
	var ops []operation
	if err = cmp.Or(err, json.Unmarshal(data, &ops)); err != nil {
		return nil, err
	}
	return s.each(ctx, ops)
}

func (s script) each(ctx context.Context, ops []operation) (values []any, err error) {
	values = make([]any, len(ops))
	for i := 0; i < len(ops) && err == nil; i++ {
		values[i], err = s.do(ctx, ops[i])
	}
	return values, err
}

func (s script) do(ctx context.Context, o operation) (any, error) {
	switch o.Op {
	case "run":
		if o.Attempts != 0 {
			opts := steps.Options{MaxAttempts: o.Attempts, Retry: &switchyard.RetryPolicy{NoBackoff: true}}
			return steps.RunWith(ctx, o.Name, opts, func(ctx context.Context) (any, error) { return o.Value, s.step(ctx, o) })
		}
		if o.Integer {
			return steps.Run(ctx, o.Name, func(ctx context.Context) (int, error) { return int(o.Value.(float64)), s.step(ctx, o) })
		}
		return steps.Run(ctx, o.Name, func(ctx context.Context) (any, error) { return o.Value, s.step(ctx, o) })
	case "sleep":
		return nil, steps.Sleep(ctx, o.Name, o.Seconds.duration())
	case "receive":
		return receive(ctx, o)
	case "message":
		m, err := steps.NextMessage[any](ctx, o.Name, o.timeout(), o.Signals[0], o.Signals[1:]...)
		if m == nil {
			return nil, err
		}
		return []any{m.Name, m.Value}, nil
	case "address":
		s.trace("address", steps.AddressOf(ctx, o.Name, cmp.Or(o.Signals...)))
	case "renamed":
		steps.Renamed(ctx, o.Name, o.Value.(string))
	case "finish":
		return steps.TryFinish(ctx, o.Name)
	case "first":
		return first(ctx, o.Ops)
	case "continue":
		next, err := switchyard.NewTask("script", map[string]any{"dir": o.Value})
		check(err)
		return nil, steps.ContinueAsNew(ctx, next)
	case "gather", "add":
		return start(ctx, o)
	case "parallel":
		values, errs := make([]any, len(o.Ops)), make([]error, len(o.Ops))
		var all sync.WaitGroup
		for i, op := range o.Ops {
			all.Go(func() { values[i], errs[i] = s.do(ctx, op) })
		}
		all.Wait()
		return values, cmp.Or(errs...)
	case "catch":
		_, err := s.each(ctx, o.Ops)
		if failed, ok := errors.AsType[*steps.Failed](err); ok {
			return failed.Cause.Type, nil
		}
	case "write":
		return nil, s.job.Stream(o.Name).Write(ctx, o.Value)
	case "log":
		taskLog.InfoContext(ctx, o.Value.(string))
	}
	return nil, nil
}

func (s script) trace(name, value string) {
	trace, err := os.OpenFile(filepath.Join(s.Dir, "trace"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	check(err)
	fmt.Fprintln(trace, name, value)
	check(trace.Close())
}

func (s script) step(ctx context.Context, o operation) error {
	s.trace(o.Name, steps.Key(ctx, o.Name))
	for {
		if _, err := os.Stat(filepath.Join(s.Dir, o.Until)); err == nil {
			break
		} else if err := sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
	_, err := s.each(ctx, o.Ops)
	switch o.Fail {
	case "ordinary":
		return errors.New("not now")
	case "permanent":
		return switchyard.NotRetryable(&switchyard.Failure{Type: "Declined", Message: "never"})
	}
	return err
}

func (o operation) timeout() time.Duration {
	if o.Seconds == nil {
		return steps.NoTimeout
	}
	return o.Seconds.duration()
}

func first(ctx context.Context, ops []operation) (int, error) {
	var waits []steps.Wait
	for _, o := range ops {
		switch o.Op {
		case "sleep":
			waits = append(waits, steps.OnSleep(o.Name, o.timeout()))
		case "receive":
			waits = append(waits, steps.OnSignal(o.Name, nil, o.Signals...))
		case "message":
			waits = append(waits, steps.OnMessage[any](o.Name, nil, o.Signals[0], o.Signals[1:]...))
		case "gather":
			var tasks []switchyard.Task
			for _, c := range o.Children {
				tasks = append(tasks, switchyard.Task{Kind: c.Kind, Payload: c.Payload, JSON: true})
			}
			waits = append(waits, steps.OnGather[any](o.Name, nil, o.Children[0].Queue, tasks...))
		}
	}
	name, err := steps.First(ctx, waits[0], waits[1:]...)
	return slices.IndexFunc(ops, func(o operation) bool { return o.Name == name }), err
}

func receive(ctx context.Context, o operation) (any, error) {
	timeout := o.timeout()
	if o.Signals == nil {
		value, _, err := steps.Receive[any](ctx, o.Name, timeout)
		return value, err
	}
	signal, value, err := steps.ReceiveAny[any](ctx, o.Name, timeout, o.Signals...)
	if signal == "" {
		return nil, err
	}
	return []any{signal, value}, err
}

func start(ctx context.Context, o operation) (any, error) {
	var children []steps.Child
	for _, c := range o.Children {
		children = append(children, steps.Child{Queue: c.Queue, Task: switchyard.Task{Kind: c.Kind, Payload: c.Payload, JSON: true}})
	}
	if o.Op == "add" {
		ref, err := steps.Add(ctx, o.Name, children[0].Queue, children[0].Task)
		return ref.ID, err
	}
	results, err := steps.GatherWith[any](ctx, o.Name, steps.GatherOptions{}, children...)
	values := []any{}
	for _, result := range results {
		values = append(values, result.Value)
	}
	return values, err
}
