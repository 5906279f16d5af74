package polling

import (
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Final says whether polling again can only fail again. Only Switchyard can say so: the code of an error without a
// reason may come from any proxy.
func Final(err error) bool {
	if reason.Of(err) == "" {
		return false
	}
	switch status.Code(err) {
	case codes.Unauthenticated:
		// A key that lapsed during the poll may have been replaced since. An expired token gets here only if it cannot be.
		lapsed := reason.From(err).Meta()[reason.LapsedKey]
		return lapsed == "" || lapsed == reason.LapsedToken
	case codes.InvalidArgument, codes.NotFound, codes.PermissionDenied, codes.Unimplemented, codes.FailedPrecondition:
		return true
	}
	return false
}

// QueueSeen is set once a worker has found its queue. If the queue is missing after that, somebody
// has deleted it, and polls must not create it again.
type QueueSeen struct{ atomic.Bool }

// Polled takes the outcome of a poll.
func (s *QueueSeen) Polled(err error) {
	if err == nil {
		s.Store(true)
	} else if r := reason.From(err).Reason(); r == reason.NotReady || r == reason.ShuttingDown {
		s.Store(false) // a server that keeps its queues in memory comes back without them
	}
}
