package switchyard

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestAdd_waitsForAQuotaOnlyIfThatCanHelp(t *testing.T) {
	over := func(after string) error {
		return reason.New(codes.ResourceExhausted, reason.QuotaExceeded, map[string]string{reason.RetryAfterKey: after}, "over the quota")
	}
	for name, c := range map[string]struct {
		first, second error
		want          string
	}{
		"soon":                {over("1ms"), over("1ms"), ""},
		"never":               {over(""), nil, reason.QuotaExceeded},
		"after the deadline":  {over("1ms"), over("1h"), reason.QuotaExceeded},
		"after a lost answer": {status.Error(codes.Unavailable, "lost"), over(""), reason.OutcomeUnknown},
	} {
		first, second := failFirst(1, "AddTasks", c.first), failFirst(2, "AddTasks", c.second)
		f := startFake(t, func(f *fakeServer) {
			f.before = func(m string, req any) error { return cmp.Or(first(m, req), second(m, req)) }
		})
		_, err := dialFake(t, f).Add(t.Context(), "q", Task{Kind: "k"})
		require.Equal(t, c.want, Reason(err), name)
	}
}
