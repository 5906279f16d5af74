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

// event is the end of a wait. losers are the waits for signals that it has made the program give up.
type event struct {
	wait
	losers []wait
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

// run calls a program once, ends one wait at a time, and returns them in that order.
func (s *standIn) run(t *testing.T, program *node, input string, random *rand.Rand) (events []event) {
	bubble.Test(t, func(t *testing.T) {
		go func() { assert.NoError(t, s.finish(program.run(t.Context(), s, "p", input))) }()
		for synctest.Wait(); len(s.open) > 0; {
			open := slices.SortedFunc(maps.Keys(s.open), func(a, b wait) int { return cmp.Compare(a.name, b.name) })
			next := open[random.IntN(len(open))]
			s.open[next] <- next
			synctest.Wait()
			losers := slices.DeleteFunc(open, func(w wait) bool { return w == next || w.op != opSignal || s.open[w] != nil })
			events = append(events, event{next, losers})
		}
	})
	return events
}
