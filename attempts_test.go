package switchyard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestClient_aBudgetSlowsCallsButTheyRideOutAFailover(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		attemptsWith := func(budget *retry.Budget) (n int) {
			c := &Client{opts: defaultDialOptions()}
			WithBackoff(retry.Backoff{Initial: time.Millisecond})(&c.opts)
			WithTimeout(2 * time.Second)(&c.opts)
			WithRetryBudget(budget)(&c.opts)
			c.rpc = rpc.Client{Options: c.opts.forCalls(), Ctx: t.Context()}
			over := time.Now().Add(1990 * time.Millisecond)
			require.NoError(t, c.rpc.Do(t.Context(), "get", "it", func(context.Context, bool) error {
				if n++; time.Now().Before(over) {
					return taskerr.Sentinel(reason.NotReady, "no master")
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
				return taskerr.Sentinel(reason.NotReady, "no master")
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

func TestClient_errorsNameTheOutageAndPromiseOnlyWhatIsKnown(t *testing.T) {
	lost := taskerr.Sentinel(reason.NoMajority, "start n2")
	for want, c := range map[string]struct {
		tries []error
		opts  []DialOption
	}{
		reason.DeadlineExceeded: {[]error{lost, status.Error(codes.DeadlineExceeded, "no connection")}, nil},
		reason.NoMajority:       {[]error{lost}, []DialOption{WithFailOnOutage()}},
		reason.OutcomeUnknown:   {[]error{taskerr.Sentinel(reason.OutcomeUnknown, "lost"), lost}, []DialOption{WithFailOnOutage()}},
	} {
		var n atomic.Int32
		client := dialFake(t, startFake(t, func(f *fakeServer) {
			f.before = func(string, any) error { return c.tries[int(n.Add(1)-1)%len(c.tries)] }
		}), c.opts...)
		_, one := client.Add(t.Context(), "q", Task{Kind: "k"})
		_, many := client.AddMany(t.Context(), "q", []Task{{Kind: "k"}})
		for _, err := range []error{one, many, client.Queues().Delete(t.Context(), "q", false)} {
			if Reason(err) != want || !strings.Contains(err.Error(), "start n2 (NO_MAJORITY)") {
				t.Errorf("want %s, got %v", want, err)
			}
		}
	}
}

func quotaError(after string) error {
	return reason.New(codes.ResourceExhausted, reason.QuotaExceeded, map[string]string{reason.RetryAfterKey: after}, "over the quota")
}

func TestAdd_waitsForAQuotaOnlyIfThatCanHelp(t *testing.T) {
	for name, c := range map[string]struct {
		first, second error
		want          string
	}{
		"soon":                {quotaError("1ms"), quotaError("1ms"), ""},
		"never":               {quotaError(""), nil, reason.QuotaExceeded},
		"after the deadline":  {quotaError("1ms"), quotaError("1h"), reason.QuotaExceeded},
		"after a lost answer": {status.Error(codes.Unavailable, "lost"), quotaError(""), reason.OutcomeUnknown},
	} {
		first, second := failFirst(1, "AddTasks", c.first), failFirst(2, "AddTasks", c.second)
		f := startFake(t, func(f *fakeServer) {
			f.before = func(m string, req any) error { return cmp.Or(first(m, req), second(m, req)) }
		})
		_, err := dialFake(t, f).Add(t.Context(), "q", Task{Kind: "k"})
		require.Equal(t, c.want, Reason(err), name)
	}
}

func TestAddMany_reportsEveryTaskThatAQuotaRefused(t *testing.T) {
	for _, perRequest := range []int{20, 1} {
		// One task fits. The rest of its request is refused task by task, and later requests as a whole.
		var requests, tasks atomic.Int32
		f := startFake(t, func(f *fakeServer) {
			f.before = func(string, any) error {
				if requests.Add(1) > 1 {
					return quotaError("1h")
				}
				return nil
			}
			f.item = func(string) *v1.ItemError {
				if tasks.Add(1) > 1 {
					return reason.Item(quotaError("1ms"))
				}
				return nil
			}
		})
		results, err := dialFake(t, f, WithAddBatching(AddBatching{MaxTasks: perRequest})).AddMany(t.Context(), "q", make([]Task, 20))
		var batch *BatchError
		require.ErrorAs(t, err, &batch)
		require.Equal(t, 19, batch.Failed)
		for _, r := range results {
			if r.ID == "" {
				require.ErrorIs(t, r.Err, ErrQuotaExceeded)
			}
		}
	}
}

func TestAddMany_splitsRequestsWithTooManyDependencies(t *testing.T) {
	var requests atomic.Int32
	c := dialFake(t, startFake(t, func(f *fakeServer) {
		f.before = func(method string, _ any) error {
			if method == "AddTasks" {
				requests.Add(1)
			}
			return nil
		}
	}))
	task := Task{Kind: "k", After: make([]TaskRef, api.MaxDependencies)}
	_, err := c.AddMany(t.Context(), "q", slices.Repeat([]Task{task}, api.MaxRequestDependencies/api.MaxDependencies+1))
	require.NoError(t, err)
	require.EqualValues(t, 2, requests.Load())
}
