package switchyard

import (
	"cmp"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestLink_isUsedForTCPAddresses(t *testing.T) {
	usesLink := func(target string, opts ...DialOption) bool {
		client, err := Dial(target, opts...)
		require.NoError(t, err)
		defer client.Close()
		return client.link != nil
	}
	for target, want := range map[string]bool{
		"127.0.0.1:7480": true, "localhost:7480": true, "[::1]:7480": true, "dns:///localhost:7480": true, "a:1, [::1]:2": true,
		"unix:/tmp/x": false, "a:1,unix:/tmp/x": false, "localhost": false,
	} {
		require.Equal(t, want, usesLink(target), target)
		require.False(t, usesLink(target, WithGRPCOnly()), target)
		require.False(t, usesLink(target, WithGRPC(grpc.WithUserAgent("x"))), target)
	}
}

// The fake server knows only gRPC.
func TestLink_givesWayToGRPC(t *testing.T) {
	client := dialFake(t, startFake(t))
	require.NotNil(t, client.link)
	for range 2 {
		_, err := client.Add(t.Context(), "q", Task{Kind: "k"})
		require.NoError(t, err)
	}
}

func TestClient_retriesWhatAProxyAnswersInTheServersPlace(t *testing.T) {
	for code, retried := range map[codes.Code]bool{
		codes.Unimplemented: true, codes.Unknown: true, codes.Internal: true, codes.Canceled: true,
		codes.Unauthenticated: false, codes.PermissionDenied: false,
	} {
		client := dialFake(t, startFake(t, func(f *fakeServer) { f.before = failFirst(1, "AddTasks", status.Error(code, "of a proxy")) }))
		_, err := client.Add(t.Context(), "q", Task{Kind: "k"})
		require.Equal(t, retried, err == nil, "%v: %v", code, err)
	}
}

func TestClient_doesNotRetryARequestThatItCannotEncode(t *testing.T) {
	_, err := dialFake(t, startFake(t)).ServerInfo(t.Context(), "\xff")
	require.Equal(t, codes.Internal, status.Code(err), err)
}

func TestAPIKey_isTrimmedAndChecked(t *testing.T) {
	_, err := dialFake(t, startFake(t), WithGRPCOnly(), WithAPIKey("key\r\n")).Add(t.Context(), "q", Task{Kind: "k"})
	require.NoError(t, err)
	_, err = Dial("127.0.0.1:1", WithAPIKey("one\ntwo"))
	require.ErrorContains(t, err, `invalid character '\n' at position 4`)
}

func TestAPIKeySource_failuresAreRetried(t *testing.T) {
	for _, failure := range []error{io.EOF, ErrTaskNotFound} {
		fail := failFirst(2, "", failure)
		client := dialFake(t, startFake(t), WithAPIKeySource(func(context.Context) (string, error) { return "key\n", fail("", nil) }))
		err := client.rpc.Invoke(t.Context(), nil, v1.TaskService_PollTasks_FullMethodName, &v1.PollTasksRequest{Queue: "q"}, &v1.PollTasksResponse{})
		require.ErrorContains(t, err, "cannot get an API key")
		require.False(t, polling.Final(err))
		_, err = client.Add(t.Context(), "q", Task{Kind: "k"})
		require.NoError(t, err)
	}
}

func TestTokenSource_waitsForANewTokenWhenTheServerFindsTheOldOneExpired(t *testing.T) {
	marked := reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{reason.LapsedKey: reason.LapsedToken}, "expired")
	plain := reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "not valid")
	for name, c := range map[string]struct {
		age     time.Duration
		failure error // of the source, from its second call on
		refusal error
		ends    bool
	}{
		"the server's clock is ahead":            {time.Minute, nil, marked, false},
		"the issuer is down":                     {59 * time.Minute, io.EOF, marked, false},
		"the server of an earlier release":       {59 * time.Minute, io.EOF, plain, false},
		"and a source that keeps the same token": {59 * time.Minute, nil, plain, false},
		"a new token that is not valid":          {time.Minute, nil, plain, true},
	} {
		bubble.Test(t, func(t *testing.T) {
			calls := 0
			expires := time.Now().Add(time.Hour)
			cache := transport.NewTokenCache(func(context.Context) (string, time.Time, error) {
				calls++
				if calls > 1 {
					return "t", expires, c.failure
				}
				return "t", expires, nil
			})
			call := func(answer error) error {
				return cache.AwaitRenewal(func() error {
					_, err := cache.Get(t.Context())
					return cmp.Or(err, answer)
				})
			}
			require.NoError(t, call(nil))
			time.Sleep(c.age)
			for range 2 {
				err := call(c.refusal)
				require.Equal(t, c.ends, polling.Final(err), name)
				require.Equal(t, !c.ends, errclass.Transient(err), name)
				time.Sleep(transport.TokenRetry)
			}
			require.Equal(t, !c.ends, calls > 1, "%s: the source is asked again", name)
		})
	}
}
