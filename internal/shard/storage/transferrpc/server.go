package transferrpc

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/shard/storage/storagerpc"
)

// Receiver handles messages of transfers; *storage.Storage implements it.
type Receiver interface {
	Receive(context.Context, *v1.TransferRequest) (*v1.TransferResponse, error)
	ReplicaSet() string
}

var _ Receiver = (*storage.Storage)(nil)

// service is TransferService over a storage.
type service struct {
	v1.UnimplementedTransferServiceServer
	to  Receiver
	log *slog.Logger
}

// Register makes r serve the transfers to a storage. The gRPC server must accept messages of
// storagerpc.MaxMessage bytes, and must be stopped before the storage is closed. With a nil logger,
// nothing is logged.
func Register(r grpc.ServiceRegistrar, to Receiver, log *slog.Logger) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	v1.RegisterTransferServiceServer(r, &service{to: to, log: log})
}

func (s *service) Transfer(ctx context.Context, req *v1.TransferRequest) (resp *v1.TransferResponse, err error) {
	// A message from another replica set must not be able to end this process.
	defer func() {
		if p := recover(); p != nil {
			s.log.Error("the storage panicked while handling a transfer message", "replica_set", s.to.ReplicaSet(), "from", req.GetFrom(), "kind", req.GetKind().String(), "panic", p, "stack", string(debug.Stack()))
			resp, err = nil, storagerpc.Status(&shard.Error{Code: shard.StoreFailed, ReplicaSet: s.to.ReplicaSet(), Reason: fmt.Sprintf("the message made the storage panic: %v", p)})
		}
	}()
	if n := size(req); n > storagerpc.MaxMessage {
		return nil, storagerpc.Status(&shard.Error{Code: shard.ArgumentsTooLarge, ReplicaSet: s.to.ReplicaSet(),
			Reason: fmt.Sprintf("the message has %d bytes of rows; the limit is %d", n, storagerpc.MaxMessage)})
	}
	if resp, err = s.to.Receive(ctx, req); err != nil {
		return nil, storagerpc.Status(err)
	}
	return resp, nil
}

// size returns how many bytes of rows a message has.
func size(req *v1.TransferRequest) (n int) {
	for _, it := range req.GetItems() {
		n += len(it.GetRows())
	}
	return n
}
