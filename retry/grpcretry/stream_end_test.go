package grpcretry

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

func readAll(_ any, s grpc.ServerStream) error {
	for s.RecvMsg(new(emptypb.Empty)) == nil {
	}
	return nil
}

func TestStream_sendingFailsAfterAFinalError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, rec := openTo(t.Context(), t, Method{}, func(any, grpc.ServerStream) error { return status.Error(codes.PermissionDenied, "no") })
		synctest.Wait()
		require.ErrorIs(t, s.SendMsg(new(emptypb.Empty)), io.EOF)
		require.Equal(t, codes.PermissionDenied, status.Code(s.RecvMsg(new(emptypb.Empty))))
		require.Equal(t, []retry.Class{retry.Failed}, rec.logical)
	})
}

func TestStream_isCountedIfCancelledUnread(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		_, rec := openTo(ctx, t, Method{}, readAll)
		cancel()
		synctest.Wait()
		require.Equal(t, []retry.Class{retry.Ignored}, rec.logical)
	})
}

func TestStream_failsIfEmptyMessagesExceedReplayBytesDuringAPause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		m := Method{Idempotent: true, ReplayBytes: minReplaySize, Policy: &retry.Policy{Retry: retry.Every(retry.Constant(time.Second))}}
		s, _ := openTo(t.Context(), t, m, func(_ any, s grpc.ServerStream) error {
			if time.Since(began) == 0 {
				return status.Error(codes.Unavailable, "not yet")
			}
			return readAll(nil, s)
		})
		result := make(chan error, 1)
		go func() { result <- s.RecvMsg(new(emptypb.Empty)) }()
		synctest.Wait()
		require.NoError(t, s.SendMsg(new(emptypb.Empty)))
		require.ErrorIs(t, s.SendMsg(new(emptypb.Empty)), io.EOF)
		require.NoError(t, s.CloseSend())
		require.Equal(t, codes.Unavailable, status.Code(<-result))
	})
}
