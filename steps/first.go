package steps

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Wait is one of the waits of First. It does nothing by itself.
type Wait struct{ plan plan }

// First waits until one of several waits has ended, and returns its name. If several are over at the start, the first of them wins. The
// others are abandoned: they consume no message, and their children are cancelled.
//
// If a gather has failed first, First returns its name and a *Failed. The name is empty if a wait for a signal or a message has reached
// NoTimeout.
func First(ctx context.Context, wait Wait, more ...Wait) (name string, err error) {
	plans := []plan{wait.plan}
	for _, w := range more {
		plans = append(plans, w.plan)
	}
	plans[0].needs = "First"
	c, s, err := first(ctx, plans...)
	if c == nil || (c.receives() && s.GetSignal() == "") {
		return "", err
	}
	return c.label, err
}

// OnSleep ends after d, like Sleep.
func OnSleep(name string, d time.Duration) Wait {
	return Wait{waitPlan(name, v1.StepType_STEP_TYPE_SLEEP, durationpb.New(d), nil, func(*run, *v1.Step) error { return nil })}
}

// OnSignal ends with one of the signals, or with that of its own name if none is given. It decodes the value into a pointer, unless that is nil.
func OnSignal(name string, into any, signals ...string) Wait {
	return Wait{waitPlan(name, v1.StepType_STEP_TYPE_RECEIVE, nil, signals, func(r *run, s *v1.Step) error {
		if into == nil {
			return nil
		}
		return r.decode(s, into)
	})}
}

// OnMessage ends with a message, like NextMessage.
func OnMessage[T any](stepName string, into *Message[T], name string, more ...string) Wait {
	return Wait{messagePlan(stepName, NoTimeout, cmp.Or(into, new(Message[T])), append([]string{name}, more...))}
}

// OnGather ends when all tasks have, like Gather.
func OnGather[T any](name string, into *[]T, queue string, tasks ...switchyard.Task) Wait {
	children := make([]Child, len(tasks))
	for i, task := range tasks {
		children[i] = Child{queue, task}
	}
	into = cmp.Or(into, new([]T))
	return Wait{gatherPlan(name, GatherOptions{}, children, func(results []Result[T]) {
		*into = make([]T, len(results))
		for i, result := range results {
			(*into)[i] = result.Value
		}
	})}
}
