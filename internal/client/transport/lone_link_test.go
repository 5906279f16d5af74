package transport

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// lone returns a node, and what calls it over a LoneLink that has connected.
func (f *fleet) lone() (*node, func(slow ...string) error) {
	n := f.nodes["a"]
	l := NewLoneLink("a", link.ClientOptions{Codec: encoding.GetCodecV2("proto"), MaxMessage: 1 << 10}, nil, func(ctx context.Context) (net.Conn, error) {
		c, err := n.listener.DialContext(ctx)
		return freezing{c, n, n.boots.Load()}, err
	})
	f.t.Cleanup(func() { _ = l.Close() })
	call := func(slow ...string) error {
		ctx, cancel := context.WithTimeout(f.t.Context(), 20*time.Second+time.Duration(len(slow))*time.Minute)
		defer cancel()
		return l.invoke(ctx, nil, v1.ServerService_GetServerInfo_FullMethodName, &v1.GetServerInfoRequest{Require: slow}, &v1.GetServerInfoResponse{}, nil)
	}
	require.NoError(f.t, call())
	return n, call
}

func TestLoneLink_leavesASilentConnectionIfANewOneWorks(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n, call := f.lone()
		n.boots.Add(1)
		began := time.Now()
		require.Equal(t, codes.Unavailable, status.Code(call()))
		require.LessOrEqual(t, time.Since(began), (silentPeriods+1)*watchEvery)
		require.NoError(t, call())
	})
}

func TestLoneLink_waitsForAServerThatIsSlowOrPaused(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		n, call := f.lone()
		require.NoError(t, call("slow"))
		n.frozen.Store(true)
		require.Equal(t, codes.DeadlineExceeded, status.Code(call()))
	})
}
