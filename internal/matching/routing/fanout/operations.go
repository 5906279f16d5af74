package fanout

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The calls about operations. Changes go to the owner of the queue's root. Reads go to the store, so that watching an
// operation costs the root nothing.

// UpdateTasks starts an operation; see QueueService.
func (q *Queues) UpdateTasks(ctx context.Context, req *v1.UpdateTasksRequest) (*v1.UpdateTasksResponse, error) {
	op, err := q.changeOperation(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), &v1.ChangeOperationRequest{
		Change: &v1.ChangeOperationRequest_Start{Start: req}, StartedBy: convert.ValidText(access.Viewer(ctx).Name),
	})
	if err != nil {
		return nil, err
	}
	return &v1.UpdateTasksResponse{Operation: op}, nil
}

// StopOperation makes an operation end early; see QueueService.
func (q *Queues) StopOperation(ctx context.Context, req *v1.StopOperationRequest) (*v1.StopOperationResponse, error) {
	op, err := q.changeOperation(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), &v1.ChangeOperationRequest{Change: &v1.ChangeOperationRequest_Stop{Stop: req}})
	if err != nil {
		return nil, err
	}
	return &v1.StopOperationResponse{Operation: op}, nil
}

func (q *Queues) changeOperation(ctx context.Context, root routing.Partition, req *v1.ChangeOperationRequest) (op *v1.Operation, err error) {
	err = q.callOwner(ctx, root, func(peer v1.MatchingServiceServer) error {
		resp, err := peer.ChangeOperation(ctx, req)
		op = resp.GetOperation()
		return err
	})
	return op, err
}

// StoredOperation reads an operation of a root. It returns nil if there is none with this ID.
func (q *Queues) StoredOperation(ctx context.Context, root routing.Partition, id string) (*v1.StoredOperation, error) {
	return views.Stored(ctx, q, root, func(v *storage.View, uid uint64) (*v1.StoredOperation, error) {
		row, err := rows.GetOperation(v, uid, id)
		if err != nil || row == nil {
			return nil, err
		}
		return convert.DecodeOperation(row)
	})
}

// GetOperation returns an operation; see QueueService.
func (q *Queues) GetOperation(ctx context.Context, req *v1.GetOperationRequest) (*v1.GetOperationResponse, error) {
	s, err := q.StoredOperation(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), req.GetId())
	if err != nil {
		return nil, err
	}
	if s == nil {
		_, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
		return nil, cmp.Or(err, apierr.OperationNotFound(req.GetQueue(), req.GetId()))
	}
	return &v1.GetOperationResponse{Operation: convert.ShowOperation(s)}, nil
}

// ListOperations lists the operations of a queue or a namespace; see QueueService. Its page token has a queue, and the
// place of the last operation of it that was listed.
func (q *Queues) ListOperations(ctx context.Context, req *v1.ListOperationsRequest) (*v1.ListOperationsResponse, error) {
	list := "operations of " + req.GetNamespace() + "/" + req.GetQueue()
	at, err := readPageToken(req.GetPageToken(), list)
	if err != nil {
		return nil, err
	}
	firstQueue, after, _ := strings.Cut(string(at), "\x00")
	names := []string{req.GetQueue()}
	if req.GetQueue() == "" {
		names, err = q.visibleQueues(ctx, access.Read, req.GetNamespace(), firstQueue, pageQueues+1)
	} else {
		_, err = q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	}
	if err != nil {
		return nil, err
	}
	resp := &v1.ListOperationsResponse{}
	room, size := int(req.GetPageSize()), api.PageBytes
	for i, queue := range names {
		if i == pageQueues {
			resp.NextPageToken = pageToken(list, []byte(queue))
			break
		}
		found, err := q.readOperations(ctx, routing.Root(req.GetNamespace(), queue), req.GetRunningOnly())
		if err != nil {
			return nil, err
		}
		for _, op := range found {
			if queue == firstQueue && placeOf(op) <= after {
				continue
			}
			resp.Operations = append(resp.Operations, op)
			if room, size = room-1, size-proto.Size(op); room <= 0 || size <= 0 {
				resp.NextPageToken = pageToken(list, []byte(queue+"\x00"+placeOf(op)))
				return resp, nil
			}
		}
	}
	return resp, nil
}

// placeOf returns a text by which newer operations sort first.
func placeOf(op *v1.Operation) string {
	return fmt.Sprintf("%016x%s", math.MaxInt64-op.GetStartedAt().AsTime().UnixNano(), op.GetId())
}

func (q *Queues) readOperations(ctx context.Context, root routing.Partition, runningOnly bool) ([]*v1.Operation, error) {
	found, err := views.Stored(ctx, q, root, func(v *storage.View, uid uint64) ([]*rows.Operation, error) {
		running, err := rows.RunningOperations(v, uid)
		if err != nil || runningOnly {
			return running, err
		}
		ended, err := rows.EndedOperations(v, uid)
		return append(running, ended...), err
	})
	all := make([]*v1.Operation, len(found))
	for i, row := range found {
		s, err := convert.DecodeOperation(row)
		if err != nil {
			return nil, err
		}
		all[i] = convert.ShowOperation(s)
	}
	slices.SortFunc(all, func(a, b *v1.Operation) int { return strings.Compare(placeOf(a), placeOf(b)) })
	return all, err
}
