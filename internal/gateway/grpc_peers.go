package gateway

import (
	"log/slog"
	"path"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
)

// PeerServers serve the calls of other nodes.
type PeerServers struct {
	GRPC *grpc.Server
	// Streams serves only partitions.
	Streams *link.Server
	// Messages counts what both have received.
	Messages *prometheus.CounterVec
}

// NewPeerServers returns the servers, without services.
func NewPeerServers(logger *slog.Logger, more ...grpc.ServerOption) PeerServers {
	c := countingCodec{newCodec(), prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "switchyard_cluster_messages_total", Help: "Requests received from other nodes, by service, such as matching, storage or raft.",
	}, []string{"service"})}
	return PeerServers{GRPC: newPeerServer(c, logger, more), Messages: c.messages, Streams: link.NewServer(link.ServerOptions{
		Codec: c, MaxMessage: storagerpc.MaxMessage, Shared: true, ConnContext: withOrigin, Logger: logger,
	})}
}

// NewPeerStream returns a client for the Streams of another node.
func NewPeerStream(dial link.Dialer) *link.Client {
	return link.NewClient(link.ClientOptions{Dial: dial, Codec: newCodec(), MaxMessage: storagerpc.MaxMessage, Shared: true})
}

// countingCodec counts messages by the file that defines them.
type countingCodec struct {
	codec
	messages *prometheus.CounterVec
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(proto.Message); ok {
		c.messages.WithLabelValues(strings.TrimSuffix(path.Base(m.ProtoReflect().Descriptor().ParentFile().Path()), ".proto")).Inc()
	}
	return c.codec.Unmarshal(data, v)
}

func newPeerServer(c countingCodec, logger *slog.Logger, more []grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.WriteBufferSize(writeBuffer),
		grpc.ReadBufferSize(readBuffer),
		grpc.ForceServerCodecV2(c),
		grpc.MaxRecvMsgSize(storagerpc.MaxMessage),
		grpc.MaxSendMsgSize(storagerpc.MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.ConnectionTimeout(HelloTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.StreamInterceptor(recoverStream(logger)),
	}, more...)...)
}

// PeerDialOptions returns the options for calls to partitions on other nodes.
func PeerDialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(storagerpc.MaxMessage), grpc.MaxCallSendMsgSize(storagerpc.MaxMessage)),
		// Without windows of a fixed size, gRPC sends a ping after nearly every response.
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connWindow),
	}
}
