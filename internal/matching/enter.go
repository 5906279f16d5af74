package matching

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// What the calls aimed at one partition have in common.

// partitionOf returns the partition that a header names.
func partitionOf(h *v1.PartitionHeader, namespace, queue string) (routing.Partition, error) {
	id := routing.Partition{Namespace: namespace, Queue: queue, Number: h.GetPartition(), Sticky: h.GetStickyWorker()}
	if err := checkNumber(id.Number); err != nil {
		return id, err
	}
	if id.Sticky != "" && id.Number != 0 {
		return id, reason.New(codes.InvalidArgument, reason.InvalidPartition, nil, "a sticky queue has no partition %d; its only partition is 0", id.Number)
	}
	return id, nil
}

// checkOrigin refuses a forwarded request that is not from a neighbour in the tree.
func checkOrigin(h *v1.PartitionHeader, id routing.Partition) error {
	switch h.GetForward() {
	case v1.Forward_FORWARD_UNSPECIFIED:
		return nil
	case v1.Forward_FORWARD_TO_PARENT:
		if id.Sticky == "" {
			return checkChild(id.Number, h.GetSource())
		}
	case v1.Forward_FORWARD_TO_CHILD:
		if id.Sticky == "" {
			return checkChild(h.GetSource(), id.Number)
		}
	}
	return reason.New(codes.InvalidArgument, reason.InvalidForward, nil, "a request with direction %v cannot be forwarded to partition %v", h.GetForward(), id)
}

// enter is what every call does that a client aims at a partition: it finds the
// owner and compares the counts. The answer's counts are nil when the caller knows
// them.
func (e *Engine) enter(ctx context.Context, h *v1.PartitionHeader, id routing.Partition, op operation, fn func(*runner) error) (*v1.PartitionCounts, error) {
	var counts *v1.PartitionCounts
	enter := func(o *runner) error {
		counts = o.partitionCounts()
		if op != opEnd && h.GetForward() == v1.Forward_FORWARD_UNSPECIFIED && id.Sticky == "" {
			if err := checkCounts(counts, h.GetCounts(), id, op); err != nil {
				if !e.lookUpCounts(ctx, o, h.GetCounts()) {
					return err
				}
				counts = o.partitionCounts()
				if err := checkCounts(counts, h.GetCounts(), id, op); err != nil {
					return err
				}
			}
		}
		return fn(o)
	}
	var err error
	if id.Sticky != "" && op == opWrite {
		err = e.addSticky(ctx, id, enter)
	} else {
		// For a poll, Queues create the queue, but not for one of a sticky worker, which comes here directly.
		err = e.retryUnloaded(ctx, id, op == opWrite || op != opEnd && id.Sticky != "", enter)
	}
	if err != nil {
		return nil, err
	}
	if queues.SameCounts(counts, h.GetCounts()) {
		counts = nil
	}
	return counts, nil
}
