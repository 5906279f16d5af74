package fanout

import (
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const metaCutOff = "unreachable_owner"

// CutOff is the error for a partition whose owner runs, but cannot be called from this node. Another node may do better.
func CutOff(id routing.Partition, owner string) error {
	return reason.New(codes.Unavailable, reason.NotReady, map[string]string{"queue": id.Queue, metaCutOff: owner},
		"partition %v is not available: this node cannot call its owner %q; use another node, and check the network", id, owner)
}

func isCutOff(err error) bool { return err != nil && reason.From(err).Meta()[metaCutOff] != "" }
