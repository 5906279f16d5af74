package gateway

import (
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/peers"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

// If partitions lease tasks faster than another node reads them, gRPC would queue a whole backlog. So a large answer to that
// node's poll takes room in peerPolls, which knows the request and can undo it. peerRegistrar, which can replace a response by
// its encoding, gives the room back.

// PartitionServer is implemented by matching.Engine.
type PartitionServer interface {
	v1.MatchingServiceServer
	UndoPoll(namespace, queue string, tasks []*v1.LeasedTask, calls []*v1.WaitingCall)
}

// RegisterPartitions serves partitions to other nodes. relay stands in for engine over gRPC, which package direct uses too.
func (s PeerServers) RegisterPartitions(engine, relay PartitionServer, memoryBytes int64, logger *slog.Logger) {
	room := budget.NewPeers(memoryBytes)
	peers.Register(peerRegistrar{s.GRPC, room}, peerPolls{relay, room}, logger)
	peers.Register(peerRegistrar{s.Streams, room}, peerPolls{engine, room}, logger)
}

var errPeerBehind = reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"setting": "connections.memory_bytes"},
	"the partition's owner is out of memory for responses to other nodes; retry later")

// peerAnswer returns the receiver and the size of a large response to a poll or an await. n is 0 for any other response.
func peerAnswer(ctx context.Context, resp any) (to string, n int) {
	switch r := resp.(type) {
	case *v1.PartitionPollTasksResponse:
		n = answerBytes(r.GetResponse())
	case *v1.PartitionAwaitTasksResponse:
		n = answerBytes(r.GetResponse())
	case *v1.PartitionPollCallsResponse:
		n = answerBytes(r.GetResponse())
	}
	if n <= budget.Small {
		return "", 0
	}
	p, _ := peer.FromContext(ctx) // gRPC always sets it.
	return p.Addr.String(), n
}

type peerPolls struct {
	PartitionServer
	room *budget.Peers
}

func (p peerPolls) PartitionPollTasks(ctx context.Context, req *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	resp, err := p.PartitionServer.PartitionPollTasks(ctx, req)
	if err == nil && !p.admit(ctx, resp) {
		p.UndoPoll(req.GetRequest().GetNamespace(), req.GetRequest().GetQueue(), resp.GetResponse().GetTasks(), nil)
		return nil, errPeerBehind
	}
	return resp, err
}

func (p peerPolls) PartitionAwaitTasks(ctx context.Context, req *v1.PartitionAwaitTasksRequest) (*v1.PartitionAwaitTasksResponse, error) {
	resp, err := p.PartitionServer.PartitionAwaitTasks(ctx, req)
	if err == nil && !p.admit(ctx, resp) {
		return nil, errPeerBehind
	}
	return resp, err
}

func (p peerPolls) PartitionPollCalls(ctx context.Context, req *v1.PartitionPollCallsRequest) (*v1.PartitionPollCallsResponse, error) {
	resp, err := p.PartitionServer.PartitionPollCalls(ctx, req)
	if err == nil && !p.admit(ctx, resp) {
		p.UndoPoll(req.GetRequest().GetNamespace(), req.GetRequest().GetQueue(), nil, resp.GetResponse().GetCalls())
		return nil, errPeerBehind
	}
	return resp, err
}

func (p peerPolls) admit(ctx context.Context, resp any) bool {
	to, n := peerAnswer(ctx, resp)
	return n == 0 || p.room.Take(to, n)
}

type peerRegistrar struct {
	grpc.ServiceRegistrar
	room *budget.Peers
}

func (r peerRegistrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	metered := *desc
	metered.Methods = slices.Clone(desc.Methods)
	for i, m := range desc.Methods {
		metered.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			resp, err := m.Handler(srv, ctx, dec, interceptor)
			if to, n := peerAnswer(ctx, resp); n > 0 {
				return encodeWatched(resp.(proto.Message), func() { r.room.Release(to, n) })
			}
			return resp, err
		}
	}
	r.ServiceRegistrar.RegisterService(&metered, impl)
}

// encodeWatched encodes a large response, and calls done once when gRPC no longer has it.
func encodeWatched(m proto.Message, done func()) (*response, error) {
	data, err := proto.Marshal(m)
	if err != nil {
		done()
		return nil, reason.New(codes.Internal, reason.Internal, nil, "cannot encode the response: %v", err)
	}
	pool := &watchedPool{done: sync.OnceFunc(done)}
	// When a call is cancelled or its connection is lost, gRPC may drop the buffer without returning it.
	runtime.AddCleanup(pool, func(done func()) { done() }, pool.done)
	return &response{data: [1]mem.Buffer{mem.NewBuffer(&data, pool)}}, nil
}

// watchedPool reports the return of its only buffer.
type watchedPool struct {
	mem.NopBufferPool
	done func()
}

func (p *watchedPool) Put(*[]byte) { p.done() }
