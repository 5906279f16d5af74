package switchyard

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestClient_aBudgetSlowsCallsButTheyRideOutAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		attemptsWith := func(budget *retry.Budget) (n int) {
			c := &Client{opts: defaultDialOptions(), ctx: t.Context()}
			WithBackoff(retry.Backoff{Initial: time.Millisecond})(&c.opts)
			WithTimeout(2 * time.Second)(&c.opts)
			WithRetryBudget(budget)(&c.opts)
			over := time.Now().Add(1990 * time.Millisecond)
			require.NoError(t, c.do(t.Context(), "get", "it", func(context.Context, bool) error {
				if n++; time.Now().Before(over) {
					return sentinel(reason.NotReady, "no master")
				}
				return nil
			}))
			return n
		}
		require.Equal(t, 1991, attemptsWith(nil))
		require.Less(t, attemptsWith(retry.EmptyBudget()), 15)
	})
}

// callLog is an observer that keeps the retries of each successful call.
type callLog struct {
	retry.NoObserver
	retries []int
}

func (l *callLog) Logical(class retry.Class, _ error, _ time.Duration, tries retry.Tries) {
	if class == retry.Success {
		l.retries = append(l.retries, tries.Total())
	}
}

func TestClient_reportsEachCallOnceWithItsRetries(t *testing.T) {
	var requests atomic.Int32
	var log callLog
	client := dialFake(t, startFake(t, func(f *fakeServer) {
		f.before = func(string, any) error {
			if requests.Add(1) <= 2 {
				return sentinel(reason.NotReady, "no master")
			}
			return nil
		}
	}), WithObserver(func(string) retry.Observer { return &log }))
	_, err := client.Add(t.Context(), "q", Task{Kind: "k"})
	require.NoError(t, err)
	_, err = client.AddMany(t.Context(), "q", []Task{{Kind: "k"}})
	require.NoError(t, err)
	require.Equal(t, []int{2, 0}, log.retries)
}

func TestAttempts_aGoodPollResetsTheBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Client{opts: dialOptions{backoff: retry.Doubling(1, 100)}}
		tries := c.attempts("poll")
		for _, pause := range []time.Duration{0, 1, 2, 4, 0, 1} {
			began := time.Now()
			tries.nextPoll()
			require.True(t, tries.polled(t.Context(), nil, pause > 0))
			require.Equal(t, pause, time.Since(began))
		}
	})
}
