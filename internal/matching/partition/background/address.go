package background

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// PartitionOf returns the partition that a header names.
func PartitionOf(h *v1.PartitionHeader, namespace, queue string) (routing.Partition, error) {
	id := routing.Partition{Namespace: namespace, Queue: queue, Number: h.GetPartition(), Sticky: h.GetStickyWorker()}
	if err := CheckNumber(id.Number); err != nil {
		return id, err
	}
	if id.Sticky != "" && id.Number != 0 {
		return id, reason.New(codes.InvalidArgument, reason.InvalidPartition, nil, "a sticky queue has no partition %d; its only partition is 0", id.Number)
	}
	return id, nil
}

// CheckOrigin refuses a forwarded request that is not from a neighbour in the tree.
func CheckOrigin(h *v1.PartitionHeader, id routing.Partition) error {
	switch h.GetForward() {
	case v1.Forward_FORWARD_UNSPECIFIED:
		return nil
	case v1.Forward_FORWARD_TO_PARENT:
		if id.Sticky == "" {
			return CheckChild(id.Number, h.GetSource())
		}
	case v1.Forward_FORWARD_TO_CHILD:
		if id.Sticky == "" {
			return CheckChild(h.GetSource(), id.Number)
		}
	}
	return reason.New(codes.InvalidArgument, reason.InvalidForward, nil, "a request with direction %v cannot be forwarded to partition %v", h.GetForward(), id)
}

// CheckChild refuses a forwarded request whose source is no child of its target.
func CheckChild(target, source int32) error {
	if p, ok := routing.Parent(source); !ok || p != target {
		return reason.New(codes.InvalidArgument, reason.InvalidForward, nil,
			"partition %d cannot forward to partition %d, which is not its parent", source, target)
	}
	return nil
}

func CheckNumber(n int32) error {
	if n < 0 || n >= routing.MaxPartitions {
		return reason.New(codes.InvalidArgument, reason.InvalidPartition, nil,
			"partition %d is out of range; partitions are numbered 0 to %d", n, routing.MaxPartitions-1)
	}
	return nil
}

// Addressed returns the partition that a request between nodes is for.
func Addressed(req interface {
	GetNamespace() string
	GetQueue() string
	GetPartition() int32
}) (routing.Partition, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition()}
	if req, ok := req.(interface{ GetStickyWorker() string }); ok {
		id.Sticky = req.GetStickyWorker()
	}
	return id, CheckNumber(id.Number)
}

// NamedTask is a request about one task.
type NamedTask interface {
	GetNamespace() string
	GetQueue() string
	GetId() string
}

// Locate returns the partition that a request is aimed at, or an error if it is known to lack the task.
func (n *Node) Locate(ctx context.Context, h *v1.PartitionHeader, req NamedTask) (routing.Partition, routing.TaskID, error) {
	at, err := PartitionOf(h, req.GetNamespace(), req.GetQueue())
	id, invalid := apierr.ParseUUID(req.GetId())
	if err = cmp.Or(err, invalid); err != nil {
		return at, id, err
	}
	if unknown, err := n.UnknownTask(ctx, at, id); err != nil || unknown {
		return at, id, cmp.Or(err, apierr.TaskNotFound(req.GetQueue(), req.GetId()))
	}
	return at, id, nil
}
