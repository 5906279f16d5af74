package transferrpc

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Link reaches the masters of other replica sets through a router. The zero value is
// ready; all methods may be called from any goroutine.
type Link struct{ router atomic.Pointer[router.Router] }

var (
	_ storage.Link       = (*Link)(nil)
	_ storage.MemberLink = (*Link)(nil)
)

// Attach gives the link its router. Until then, it returns temporary errors.
func (l *Link) Attach(r *router.Router) { l.router.Store(r) }

func (l *Link) Transfer(ctx context.Context, req *v1.TransferRequest) (resp *v1.TransferResponse, err error) {
	r := l.router.Load()
	// The storage treats this code as temporary, and sends the message again.
	if r == nil {
		return nil, &shard.Error{Code: shard.UnreachableReplicaSet, ReplicaSet: req.GetTo(), Reason: "this node is starting and has not discovered the others yet"}
	}
	err = r.MasterConn(ctx, req.GetTo(), func(ctx context.Context, conn grpc.ClientConnInterface) error {
		resp, err = v1.NewTransferServiceClient(conn).Transfer(ctx, req)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (l *Link) OnMember(ctx context.Context, replicaSet, id string, fn func(context.Context, v1.StorageServiceClient) error) error {
	r := l.router.Load()
	if r == nil {
		return &shard.Error{Code: shard.UnreachableReplica, ReplicaSet: replicaSet, Reason: "this node is starting and has not discovered the others yet"}
	}
	return r.OnMember(ctx, replicaSet, id, fn)
}

// ReplicaSets implements storage.Link with the replica sets of the router's topology. There are
// none before Attach.
func (l *Link) ReplicaSets() []string {
	r := l.router.Load()
	if r == nil {
		return nil
	}
	return r.RouteAll()
}
