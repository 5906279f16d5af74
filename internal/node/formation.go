package node

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
)

// form starts this node's part in forming the cluster, if its configuration gives that a shape.
func (n *Member) form(ctx context.Context, operators *admin.Service) {
	if n.config.Shape == (admin.Shape{}) {
		return
	}
	status := func(waits string) { n.formation.Store(&waits) }
	if n.Storage != nil && len(n.Storage.Status().Members) == 0 {
		status("this node has no data and is looking for the others")
	}
	n.looking.Go(func() { operators.Form(ctx, n.config.Shape, n.Group, status) })
}

// forming returns what this node waits for while the cluster forms, or nil.
func (n *Member) forming() error {
	waits := n.formation.Load()
	if waits == nil || *waits == "" {
		return nil
	}
	return reason.New(codes.Unavailable, reason.NotReady, nil, "cluster.bootstrap: %s", *waits)
}
