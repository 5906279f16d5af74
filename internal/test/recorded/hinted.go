package recorded

import (
	"cmp"
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
)

// Hinted is the SDK's own transport for the calls of one queue, to put below a Tap. It follows the hints in the answers.
type Hinted struct {
	*transport.Nodes
	// Seen, if not nil, counts the shortcuts that were taken.
	Seen  *Shortcuts
	route transport.Route
}

// Shortcuts counts the hints that clients have got, and the polls that have carried completions.
type Shortcuts struct{ Hints, Piggybacked atomic.Int64 }

// Invoke implements grpc.ClientConnInterface.
func (h *Hinted) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	seen := cmp.Or(h.Seen, new(Shortcuts))
	if poll, ok := args.(*v1.PollTasksRequest); ok && poll.Complete != nil {
		seen.Piggybacked.Add(1)
	}
	err := h.InvokeFor(ctx, &h.route, method, args, reply, opts...)
	if r, ok := reply.(interface{ GetHint() *v1.NodeHint }); ok && err == nil && r.GetHint() != nil {
		hint, _ := proto.Marshal(r.GetHint())
		h.route.Learn(hint)
		seen.Hints.Add(1)
	}
	return err
}
