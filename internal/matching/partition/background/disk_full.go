package background

import (
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// ErrMustWait answers a worker whose result, step or checkpoint does not fit on the disks.
var ErrMustWait error = reason.New(codes.ResourceExhausted, reason.DiskFull, map[string]string{reason.RetryAfterKey: "1s"},
	"the disks of the store are nearly full; keep sending this until there is space, and the task stays with this worker")

// CheckRoom returns an error if a partition must not grow, because its disks are full.
func (n *Node) CheckRoom(id routing.Partition) error {
	if n.Router.NoRoom(n.BucketOf(id)) {
		return apierr.ErrNoRoom(id.Queue)
	}
	return nil
}
