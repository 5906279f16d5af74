package peers

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// nodeHeader marks the gRPC calls of nodes. They find owners by themselves, so their calls are never relayed. A relayed call
// has the header too, which rules out loops.
const nodeHeader = "switchyard-node"

func addNodeHeader(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(metadata.AppendToOutgoingContext(ctx, nodeHeader, "1"), method, req, reply, conn, opts...)
}

func fromNode(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, nodeHeader)) > 0
}

// Partitions is the engine behind a Relay.
type Partitions interface {
	v1.MatchingServiceServer
	UndoPoll(namespace, queue string, tasks []*v1.LeasedTask, calls []*v1.WaitingCall)
}

// Relay serves a node's partitions over gRPC. Package direct knows only the ring of all matching nodes, so the calls that it can
// make are passed on if their partition belongs to a master on another node, or if broken links keep some nodes off the ring. Its
// methods are generated; gen/main.go lists the rpcs that are left out.
type Relay struct {
	Partitions
	Peers *Peers
}

// relay makes a call where it belongs.
func relay[Req, Resp any](ctx context.Context, r Relay, id routing.Partition, req Req, method func(service, context.Context, Req) (*Resp, error)) (*Resp, error) {
	// Where the whole ring decides, a refusal makes the caller refresh its list of nodes.
	s := r.Peers.now.Load()
	if (s.assignments.owner(id) == "" && !s.reduced()) || fromNode(ctx) || r.Peers.Owns(id) {
		return method(r.Partitions, ctx, req)
	}
	owner, _, err := r.Peers.Owner(id)
	if err != nil {
		return nil, err
	}
	return method(owner, ctx, req)
}

type service = v1.MatchingServiceServer

type queueName interface {
	GetNamespace() string
	GetQueue() string
}

// addressed returns the partition that the parts of a request name. Its owner checks it.
func addressed(q queueName, at interface{ GetPartition() int32 }) routing.Partition {
	id := routing.Partition{Namespace: q.GetNamespace(), Queue: q.GetQueue(), Number: at.GetPartition()}
	if at, ok := at.(interface{ GetStickyWorker() string }); ok {
		id.Sticky = at.GetStickyWorker()
	}
	return id
}
