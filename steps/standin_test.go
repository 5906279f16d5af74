package steps_test

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/steps"
)

// standIn runs a program in one uninterrupted call.
type standIn struct {
	outcome
	open map[wait]chan wait
}

func (s *standIn) step(_ context.Context, kind op, name, input string) (string, error) {
	s.perform(name, input)
	if kind == opFlaky {
		s.perform(name, input)
	}
	if kind == opFail {
		return "", &steps.Failed{Step: name}
	}
	return input + "<" + name + ">", nil
}

func (s *standIn) first(ctx context.Context, waits ...wait) (string, error) {
	ended := make(chan wait)
	s.mu.Lock()
	for _, w := range waits {
		s.open[w] = ended
	}
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		maps.DeleteFunc(s.open, func(_ wait, c chan wait) bool { return c == ended })
	}()
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case w := <-ended:
		return w.name + ":" + w.value(), nil
	}
}

// value is what a wait ends with.
func (w wait) value() string {
	return map[op]string{opSignal: "signal " + w.name, opMessage: "message " + w.name, opGather: "map[a:A b:B c:C]"}[w.op]
}

// runOnStandIn ends one wait at a time, and returns them in that order.
func runOnStandIn(t *testing.T, program *node, random *rand.Rand) (_ *outcome, events []wait) {
	s := &standIn{outcome: outcome{effects: map[string][]string{}}, open: map[wait]chan wait{}}
	bubble.Test(t, func(t *testing.T) {
		go func() { assert.NoError(t, s.finish(program.run(t.Context(), s, "p", ""))) }()
		for synctest.Wait(); len(s.open) > 0; synctest.Wait() {
			open := slices.SortedFunc(maps.Keys(s.open), func(a, b wait) int { return cmp.Compare(a.name, b.name) })
			next := open[random.IntN(len(open))]
			events = append(events, next)
			s.open[next] <- next
		}
	})
	return &s.outcome, events
}
