package switchyard

import (
	"cmp"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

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
	a, err := c.adder("q")
	require.NoError(t, err)
	require.Greater(t, 2*a.weight(&addCall{dependencies: api.MaxRequestDependencies/2 + 1}), a.share.Limits.Bytes, "two such calls share no request")
}
