package rpc

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

const callers = 500

var errOverloaded = reason.New(codes.ResourceExhausted, reason.Overloaded, nil, "busy")

// storm is what came of many calls, with a timeout of 10 s, to a server that fails for a while.
type storm struct {
	tries, failed int
	// first and last are when calls ended.
	first, last time.Duration
}

func runStorm(t *testing.T, paced, urgent bool, failure error, lasts time.Duration) (s storm) {
	bubble.Test(t, func(t *testing.T) {
		start := time.Now()
		// Without jitter, each call tries at 0, 0.02, 0.06 … 2.54, 4.54, 6.54 and 8.54 s.
		c := &Client{Timeout: 10 * time.Second, Backoff: retry.Doubling(20*time.Millisecond, 2*time.Second), Ctx: t.Context()}
		if paced {
			c.Pacer = NewPacer(func() time.Duration { return time.Since(start) })
		}
		do := c.Do
		if urgent {
			do = c.DoUrgently
		}
		var tries atomic.Int64
		var mu sync.Mutex
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				err := do(t.Context(), "get", "it", func(context.Context, bool) error {
					tries.Add(1)
					if time.Since(start) < lasts {
						return failure
					}
					return nil
				})
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					s.failed++
				}
				s.last = time.Since(start)
				if s.first == 0 {
					s.first = s.last
				}
			})
		}
		all.Wait()
		s.tries = int(tries.Load())
	})
	return s
}

func TestPacer_sparesAnOverloadedServerAndFailsNoCallSooner(t *testing.T) {
	for _, failure := range []error{errOverloaded, status.Error(codes.Unavailable, "503")} {
		without := runStorm(t, false, false, failure, time.Hour)
		with := runStorm(t, true, false, failure, time.Hour)
		require.Equal(t, without.first, with.first)
		require.Less(t, with.tries, without.tries/2, failure)
	}
}

func TestPacer_leavesEachCallItsLastTry(t *testing.T) {
	require.Zero(t, runStorm(t, true, false, errOverloaded, 8500*time.Millisecond).failed)
}

func TestPacer_letsAllGoOnSoonAfterABriefOverload(t *testing.T) {
	s := runStorm(t, true, false, errOverloaded, time.Millisecond)
	require.Zero(t, s.failed)
	require.Less(t, s.last, 2*overloadLasts)
}

func TestPacer_delaysNeitherFailoverNorUrgentCalls(t *testing.T) {
	notReady := reason.New(codes.Unavailable, reason.NotReady, nil, "no master")
	assert.Equal(t, runStorm(t, false, false, notReady, 4*time.Second), runStorm(t, true, false, notReady, 4*time.Second))
	assert.Equal(t, runStorm(t, false, true, errOverloaded, 4*time.Second), runStorm(t, true, true, errOverloaded, 4*time.Second))
}

func TestPacer_earnsARetryForFiveSuccesses(t *testing.T) {
	p := NewPacer(func() time.Duration { return 0 })
	c := &Client{Pacer: p}
	for range 100 {
		tries := c.Attempts("get")
		tries.End(nil)
	}
	require.True(t, p.failed(errOverloaded, 1))
	allowed := 0
	for p.allows() {
		allowed++
	}
	require.Equal(t, 10+20, allowed)
}
