package peers

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
)

const (
	grpcPort   = 1
	streamPort = 2
	maxMessage = 32 << 20
	// longestSilence is how long a call can wait on a dead connection.
	longestSilence = defaultSilence*5/4 + 10*time.Millisecond
	pollTime       = time.Minute
)

// remoteOwner is a node that owns all partitions, and the Peers of another node that calls it.
type remoteOwner struct {
	v1.UnimplementedMatchingServiceServer
	t        *testing.T
	network  *network.Network
	from, to *network.Host
	client   v1.MatchingServiceServer
	// received counts the bytes that the owner has read. Each read waits for readTime, and until pausedUntil, in unix nanoseconds.
	received, readTime, pausedUntil atomic.Int64
}

func (o *remoteOwner) PartitionAddTasks(context.Context, *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	return &v1.PartitionAddTasksResponse{}, nil
}

func (o *remoteOwner) PartitionPollTasks(ctx context.Context, _ *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	select {
	case <-time.After(pollTime):
	case <-ctx.Done():
	}
	return &v1.PartitionPollTasksResponse{}, nil
}

type ownerListener struct {
	net.Listener
	owner *remoteOwner
}

func (l ownerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return ownerConn{conn, l.owner}, err
}

type ownerConn struct {
	net.Conn
	owner *remoteOwner
}

func (c ownerConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 16<<10)])
	c.owner.received.Add(int64(n))
	time.Sleep(max(time.Duration(c.owner.readTime.Load()), time.Until(time.Unix(0, c.owner.pausedUntil.Load()))))
	return n, err
}

// overBothTransports runs a test with an owner that has been called already.
func overBothTransports(t *testing.T, test func(*testing.T, *remoteOwner)) {
	for name, level := range map[string]feature.Level{"gRPC": feature.Base, "link": feature.Newest} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { test(t, newRemoteOwner(t, level)) })
		})
	}
}

func newRemoteOwner(t *testing.T, level feature.Level) *remoteOwner {
	start := time.Now()
	o := &remoteOwner{t: t, network: network.New(func() time.Duration { return time.Since(start) }, time.Millisecond, 1)}
	o.from = o.network.Host(netip.MustParseAddr("10.0.0.1"))
	o.to = o.network.Host(netip.MustParseAddr("10.0.0.2"))
	codec := encoding.GetCodecV2(protocodec.Name)
	t.Cleanup(func() { time.Sleep(time.Second) }) // for reads that are asleep
	o.serve(grpcPort, grpc.NewServer(grpc.MaxRecvMsgSize(maxMessage)))
	o.serve(streamPort, link.NewServer(link.ServerOptions{Codec: codec, MaxMessage: maxMessage, Shared: true}))
	stream := func(_ string, watch func(net.Conn) net.Conn) *link.Client {
		return link.NewClient(link.ClientOptions{Codec: codec, MaxMessage: maxMessage, Shared: true, Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := o.from.Dial(ctx, o.to.Address(streamPort))
			if err != nil {
				return nil, err
			}
			return watch(conn), nil
		}})
	}
	gate := new(feature.Gate)
	gate.Raise(level)
	p := newPeers(t, Options{DialOptions: []grpc.DialOption{grpc.WithContextDialer(o.from.Dial)}, Stream: stream, Level: gate},
		node("1", func(n *membership.Node) { n.Roles = membership.Frontend }),
		node("2", func(n *membership.Node) { n.InternalAddress = o.to.Address(grpcPort) }))
	var err error
	o.client, _, err = p.Owner(routing.Root("default", "q"))
	require.NoError(t, err)
	require.NoError(t, o.add(0))
	time.Sleep(time.Second)
	return o
}

func (o *remoteOwner) serve(port uint16, server interface {
	grpc.ServiceRegistrar
	Serve(net.Listener) error
	Stop()
}) {
	l, err := o.to.Listen(o.to.Address(port))
	require.NoError(o.t, err)
	Register(server, o, slog.Default())
	go func() { _ = server.Serve(ownerListener{l, o}) }()
	o.t.Cleanup(func() {
		server.Stop()
		_ = l.Close()
	})
}

func (o *remoteOwner) cut() (heal func()) {
	return o.network.Inject(network.Fault{From: o.from, To: o.to, Effect: network.Drop})
}

func (o *remoteOwner) add(bytes int) error {
	_, err := o.client.PartitionAddTasks(o.t.Context(), &v1.PartitionAddTasksRequest{Request: &v1.AddTasksRequest{Queue: strings.Repeat("q", bytes)}})
	return err
}

// poll starts a poll, and returns once it waits at the owner.
func (o *remoteOwner) poll() <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := o.client.PartitionPollTasks(o.t.Context(), &v1.PartitionPollTasksRequest{Request: &v1.PollTasksRequest{MaxTasks: 1, PollId: "p"}})
		ended <- err
	}()
	time.Sleep(time.Second)
	return ended
}

// recoversWithin repeats an add, as package fanout does, until it succeeds.
func (o *remoteOwner) recoversWithin(limit time.Duration) {
	began := time.Now()
	for o.add(0) != nil && time.Since(began) <= limit {
		time.Sleep(50 * time.Millisecond)
	}
	require.LessOrEqual(o.t, time.Since(began), limit, "the connection is not replaced")
}

func TestCalls_leaveASilentConnection(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		poll := o.poll()
		heal := o.cut()
		began := time.Now()
		err := o.add(0)
		require.LessOrEqual(t, time.Since(began), longestSilence, "calls wait on a dead connection")
		require.Equal(t, reason.OutcomeUnknown, reason.Of(err))
		require.Equal(t, reason.OutcomeUnknown, reason.Of(<-poll), "it may have leased tasks")
		for range 100 {
			time.Sleep(300 * time.Millisecond)
			began = time.Now()
			require.Equal(t, reason.NotReady, reason.Of(o.add(0)))
			require.Zero(t, time.Since(began), "a call waits for the next connection")
		}
		heal()
		o.recoversWithin(longestSilence)
	})
}

func TestCalls_doNotWaitForTheNextRetransmission(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		heal := o.cut()
		// Nobody waits for this call when the connection is next looked at, but it starts TCP's backoff.
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := o.client.PartitionAddTasks(ctx, &v1.PartitionAddTasksRequest{})
		require.Error(t, err)
		time.Sleep(26 * time.Second)
		heal()
		o.recoversWithin(longestSilence + 100*time.Millisecond)
	})
}

func TestCalls_thatKeepComingDoNotHideASilence(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		poll := o.poll()
		o.cut()
		for began := time.Now(); time.Since(began) < longestSilence; time.Sleep(7 * time.Millisecond) {
			go func() { _ = o.add(1000) }()
		}
		require.Len(t, poll, 1, "calls wait on a dead connection")
	})
}

func TestCalls_outlastShortPausesOfTheOwner(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		dials := o.from.Dials()
		poll := o.poll()
		for len(poll) == 0 {
			o.pausedUntil.Store(time.Now().Add(1400 * time.Millisecond).UnixNano())
			time.Sleep(2100 * time.Millisecond)
		}
		require.NoError(t, <-poll)
		require.Equal(t, dials, o.from.Dials())
	})
}

func TestCalls_outlastALargeTransfer(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		poll := o.poll()
		o.readTime.Store(int64(50 * time.Millisecond))
		began := time.Now()
		require.NoError(t, o.add(6<<20))
		require.Greater(t, time.Since(began), 5*defaultSilence)
		require.NoError(t, <-poll)
	})
}

func TestConnection_withoutCallsIsNotPinged(t *testing.T) {
	overBothTransports(t, func(t *testing.T, o *remoteOwner) {
		before := o.received.Load()
		time.Sleep(4 * defaultSilence)
		require.Equal(t, before, o.received.Load())
	})
}
