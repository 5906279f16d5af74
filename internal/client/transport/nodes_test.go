package transport

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// node is a server that tells its name, after a minute if the request requires anything.
type node struct {
	v1.UnimplementedServerServiceServer
	name             string
	listener         *bufconn.Listener
	server           *link.Server
	frozen, refusing atomic.Bool
	boots            atomic.Int32
}

func (n *node) GetServerInfo(ctx context.Context, req *v1.GetServerInfoRequest) (*v1.GetServerInfoResponse, error) {
	if len(req.Require) > 0 {
		pace.Sleep(ctx, time.Minute)
	}
	if n.refusing.Load() {
		return nil, status.Error(codes.Unavailable, "not ready")
	}
	return &v1.GetServerInfoResponse{Node: n.name}, nil
}

type freezing struct {
	net.Conn
	node *node
	// boot is that of the node when the connection was made.
	boot int32
}

func (f freezing) Write(p []byte) (int, error) {
	if f.node.frozen.Load() || f.node.boots.Load() != f.boot {
		return len(p), nil
	}
	return f.Conn.Write(p)
}

// fleet has the nodes a, b and c, whose addresses are their names, and the route of a queue.
type fleet struct {
	*Nodes
	t     *testing.T
	dns   *manual.Resolver
	nodes map[string]*node
	route Route
}

func listing(names ...string) (s resolver.State) {
	for _, name := range names {
		s.Addresses = append(s.Addresses, resolver.Address{Addr: name})
	}
	return s
}

// fallback returns a connection that answers as the node "grpc". A call ends up there if the balancer picks a node that has stopped,
// before its endpoint has noticed.
func fallback(t *testing.T) *grpc.ClientConn {
	answer := func(_ context.Context, _ string, _, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		reply.(*v1.GetServerInfoResponse).Node = "grpc"
		return nil
	}
	conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(answer))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func withFleet(t *testing.T, test func(*testing.T, *fleet)) {
	bubble.Test(t, func(t *testing.T) {
		f := &fleet{t: t, dns: manual.NewBuilderWithScheme("dns"), nodes: map[string]*node{}}
		codec := encoding.GetCodecV2("proto")
		for _, name := range []string{"a", "b", "c"} {
			n := &node{name: name, listener: bufconn.Listen(1 << 16), server: link.NewServer(link.ServerOptions{Codec: codec, MaxMessage: 1 << 10})}
			v1.RegisterServerServiceServer(n.server, n)
			go func() { _ = n.server.Serve(n.listener) }()
			defer n.server.Stop()
			defer n.listener.Close()
			f.nodes[name] = n
		}
		f.dns.InitialState(listing("a", "b", "c"))
		dial := func(address string) link.Dialer {
			return func(ctx context.Context) (net.Conn, error) {
				c, err := f.nodes[address].listener.DialContext(ctx)
				return freezing{c, f.nodes[address], f.nodes[address].boots.Load()}, err
			}
		}
		var err error
		f.Nodes, err = NewNodes(NodesOptions{Resolver: f.dns, Link: link.ClientOptions{Codec: codec, MaxMessage: 1 << 10}, Dial: dial, GRPC: fallback(t)})
		require.NoError(t, err)
		defer f.Close()
		f.reached()
		test(t, f)
	})
}

func (f *fleet) hint(owners ...string) {
	encoded, _ := proto.Marshal(&v1.NodeHint{Owners: owners})
	f.route.Learn(encoded)
}

func (f *fleet) call(slow ...string) (string, error) {
	var info v1.GetServerInfoResponse
	err := f.InvokeFor(f.t.Context(), &f.route, v1.ServerService_GetServerInfo_FullMethodName, &v1.GetServerInfoRequest{Require: slow}, &info)
	return info.Node, err
}

// reached returns the names of the nodes that answer many calls.
func (f *fleet) reached() string {
	names := make([]string, 200)
	for i := range names {
		synctest.Wait()
		names[i], _ = f.call()
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), "")
}

func TestNodes_followHintsOnlyAmongTheirAddresses(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		require.Equal(t, "abc", f.reached())
		for owners, want := range map[string]string{"b": "b", "a,c,a": "ac", "stranger": "abc", "": "abc"} {
			f.hint(strings.Split(owners, ",")...)
			require.Equal(t, want, f.reached(), owners)
		}
	})
}

func TestNodes_leaveAHintedNodeThatFails(t *testing.T) {
	for name, fail := range map[string]func(*node){
		"refuses": func(n *node) { n.refusing.Store(true) },
		"freezes": func(n *node) { n.frozen.Store(true) },
		"stops":   func(n *node) { n.server.Stop() },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, func(t *testing.T, f *fleet) {
				f.hint("b")
				fail(f.nodes["b"])
				began := time.Now()
				_, _ = f.call()
				f.hint("b") // The others have not noticed yet.
				require.Equal(t, "ac", f.reached())
				require.LessOrEqual(t, time.Since(began), 3500*time.Millisecond)
			})
		})
	}
}

func TestNodes_returnToANodeThatHasRecovered(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.hint("b")
		f.nodes["b"].frozen.Store(true)
		_, err := f.call()
		require.Equal(t, codes.Unavailable, status.Code(err))
		time.Sleep(time.Second)
		f.nodes["b"].frozen.Store(false)
		time.Sleep(15 * time.Second)
		f.hint("b")
		require.Equal(t, "b", f.reached())
	})
}

func TestNodes_letALongCallFinishAtAnAddressThatIsNoLongerListed(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		f.hint("b")
		time.AfterFunc(time.Second, func() { f.dns.UpdateState(listing("a", "c")) })
		name, err := f.call("slow")
		require.NoError(t, err)
		require.Equal(t, "b", name)
		require.Equal(t, "ac", f.reached())
	})
}

func TestNodes_leaveSilentConnectionsOnceANewOneWorks(t *testing.T) {
	withFleet(t, func(t *testing.T, f *fleet) {
		// All machines lose power, and with it their connections.
		for _, n := range f.nodes {
			n.frozen.Store(true)
			n.boots.Add(1)
		}
		var ended atomic.Bool
		go func() {
			_, _ = f.call()
			ended.Store(true)
		}()
		time.Sleep(10 * time.Second)
		require.False(t, ended.Load(), "the call has nowhere better to go")
		for _, n := range f.nodes {
			n.frozen.Store(false)
		}
		time.Sleep(2 * time.Second)
		require.True(t, ended.Load())
	})
}
