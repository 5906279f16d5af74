package gateway

import (
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
)

// NewPeerServer returns the gRPC server, without services, for the calls of other nodes.
func NewPeerServer(logger *slog.Logger, more ...grpc.ServerOption) *grpc.Server {
	return grpc.NewServer(append([]grpc.ServerOption{
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.WriteBufferSize(writeBuffer),
		grpc.ReadBufferSize(readBuffer),
		grpc.ForceServerCodecV2(newCodec()),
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
