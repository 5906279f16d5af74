package pace

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

type tally struct {
	retry.NoObserver
	attempts, calls int
}

func (o *tally) Attempt(retry.Class, error, time.Duration)              { o.attempts++ }
func (o *tally) Logical(retry.Class, error, time.Duration, retry.Tries) { o.calls++ }

func (o *tally) retrier() *retry.Retrier {
	return Group{Budget: retry.EmptyBudget(), Observe: func(string) retry.Observer { return o }}.Doubling("test", time.Millisecond, time.Second)
}

func TestCall_emptyBudgetSlowsButNeverFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var seen tally
		call := Call{Retrier: seen.retrier()}
		for i := range 2000 {
			start := time.Now()
			ok := call.Again(t.Context(), io.EOF)
			if took := time.Since(start); !ok || took < time.Second/2 || took > time.Second {
				t.Fatalf("retry %d: %v after %v", i, ok, took)
			}
		}
		call.End(nil)
		call.End(nil)
		if seen.attempts != 2001 || seen.calls != 1 {
			t.Errorf("observed %+v", seen)
		}
	})
}

func TestCall_usesAllOfAShortDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var seen tally
		call, attempts := Call{Retrier: seen.retrier()}, 1
		for call.Again(ctx, io.EOF) {
			attempts++
		}
		call.End(io.EOF)
		if ctx.Err() == nil || attempts < 3 || seen.attempts != attempts {
			t.Errorf("%d attempts, observed %+v, context: %v", attempts, seen, ctx.Err())
		}
	})
}

func TestCall_firstSuccessCostsNothing(t *testing.T) {
	var seen tally
	r := seen.retrier()
	allocs := testing.AllocsPerRun(100, func() {
		call := Call{Retrier: r}
		call.End(nil)
	})
	if allocs != 0 || seen != (tally{}) {
		t.Errorf("%v allocations, observed %+v", allocs, seen)
	}
}
