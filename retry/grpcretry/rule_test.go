package grpcretry

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestUnary_eachErrorHasItsRule(t *testing.T) {
	rule := retry.OrElse(retry.Filter(retry.Retries(3), HasCode(codes.ResourceExhausted)), retry.Retries(1))
	c, _ := newClient(t, Method{Idempotent: true, Policy: &retry.Policy{Retry: rule}}, nil)
	for code, attempts := range map[codes.Code]int64{codes.ResourceExhausted: 4, codes.Unavailable: 2} {
		s := start(t, fail(code, retry.NoSignal))
		require.Error(t, grpctest.Check(t.Context(), dial(t, c, s), ""))
		require.Equal(t, attempts, s.Calls.Load(), code)
	}
}

func TestUnary_reportsPartialSuccesses(t *testing.T) {
	c, rec := newClient(t, Method{Fraction: func(any) float64 { return 0.5 }}, nil)
	require.NoError(t, grpctest.Check(t.Context(), dial(t, c, start(t, nil)), ""))
	require.Equal(t, []float64{0.5}, rec.partial)
}
