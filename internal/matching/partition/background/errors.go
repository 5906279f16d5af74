package background

import (
	"errors"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

var (
	// ErrUnloaded says that the partition left memory before it took a request. Owner.With loads it again.
	ErrUnloaded = errors.New("matching: partition unloaded")
	// ErrLater ends a round that has to wait for something. It is no fault.
	ErrLater = errors.New("matching: not yet")
)

// Reasons not to load a partition. Clients retry after each.
var (
	ErrStopping      = reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the node is shutting down; retry")
	ErrDeleting      = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "the queue is being deleted; retry")
	ErrNotOwned      = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "another node owns this partition of the queue; retry")
	ErrRootNotLoaded = reason.New(codes.Unavailable, reason.NotReady, nil, "the root partition of the queue is not loaded, because no workers are polling it")
)

// ErrPollAbandoned refuses a poll that arrives after its worker has given it up.
var ErrPollAbandoned = reason.New(codes.InvalidArgument, reason.InvalidRequest, map[string]string{"field": "poll_id"},
	"a poll with this ID was abandoned; each poll needs a new ID")

// TooManyPolls refuses a poll at a partition that has limit polls waiting.
func TooManyPolls(id routing.Partition, limit int) error {
	return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": id.Queue},
		"queue %q has %d polls waiting, which is its limit; use fewer workers, or request more tasks per poll", id.Queue, limit)
}

// GivenUp reports whether an error says that the queue no longer has a partition.
func GivenUp(err error, id routing.Partition) bool {
	counts := queuerow.CountsFromError(err)
	return counts != nil && id.Number >= counts.GetRead()
}

// NoSuchPartition reports whether an error says that a partition or its queue does not exist.
func NoSuchPartition(err error, id routing.Partition) bool {
	return reason.Of(err) == reason.QueueNotFound || GivenUp(err, id)
}

// AfterTries returns the error of a call's last try. If an earlier one may have taken effect, that must not promise that nothing was done.
func AfterTries(err error, unsure bool) error {
	if err != nil && unsure && reason.Retryable(reason.Of(err)) {
		return reason.Uncertain(err)
	}
	return err
}

// MasterLost reports whether a write failed, or has an unknown outcome, because the store changed its master.
func MasterLost(err error) bool {
	return errors.Is(err, shard.NonMaster) || errors.Is(err, shard.MissingMaster) || errors.Is(err, shard.MasterNotSynced) ||
		errors.Is(err, shard.OutcomeUnknown)
}
