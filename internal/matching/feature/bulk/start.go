package bulk

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	dependents  *dependencies.Service
	withdrawals *failurehandlers.Service
	// ensureQueue returns an error unless a queue accepts tasks. Like an add, it may create the queue.
	ensureQueue func(context.Context, routing.Partition) error
	metrics     operationMetrics
}

// New returns the service of a node.
func New(n *background.Node, d *dependencies.Service, w *failurehandlers.Service, ensureQueue func(context.Context, routing.Partition) error) *Service {
	return &Service{Node: n, dependents: d, withdrawals: w, ensureQueue: ensureQueue, metrics: newOperationMetrics(n)}
}

// ChangeOperation starts or stops an operation. Repeating a request is safe.
func (svc *Service) ChangeOperation(ctx context.Context, req *v1.ChangeOperationRequest) (*v1.ChangeOperationResponse, error) {
	var stored *v1.StoredOperation
	var err error
	if stop := req.GetStop(); stop != nil {
		stored, err = svc.stopOperation(ctx, stop)
	} else {
		stored, err = svc.startOperation(ctx, req.GetStart(), req.GetStartedBy())
	}
	if err != nil {
		return nil, err
	}
	return &v1.ChangeOperationResponse{Operation: convert.ShowOperation(stored)}, nil
}

func (svc *Service) startOperation(ctx context.Context, req *v1.UpdateTasksRequest, by string) (stored *v1.StoredOperation, err error) {
	root := routing.Root(req.GetNamespace(), req.GetQueue())
	wire, err := proto.MarshalOptions{Deterministic: true}.Marshal(req)
	if err != nil {
		return nil, err
	}
	fingerprint := sha256.Sum256(wire)
	// This comes first, so that a repetition succeeds even if the queue to move to has been deleted since.
	if stored, err = svc.StoredOperation(ctx, root, req.GetOperationId()); err == nil && stored == nil {
		var fresh *v1.StoredOperation
		if fresh, err = svc.newOperation(ctx, root, req); err != nil {
			return nil, err
		}
		fresh.Fingerprint, fresh.Operation.StartedBy = fingerprint[:], by
		err = svc.With(ctx, root, func(p background.Partition) (err error) {
			stored, err = svc.insertOperation(ctx, p, fresh)
			return err
		})
	}
	if err == nil && !bytes.Equal(stored.GetFingerprint(), fingerprint[:]) {
		err = reason.New(codes.AlreadyExists, reason.OperationExists, map[string]string{"queue": root.Queue, "operation": req.GetOperationId()},
			"queue %q has an operation %q that was started by a different request; choose another ID", root.Queue, req.GetOperationId())
	}
	return stored, err
}

// newOperation fixes which tasks an operation can select: in each partition, those that are stored now.
func (svc *Service) newOperation(ctx context.Context, root routing.Partition, req *v1.UpdateTasksRequest) (*v1.StoredOperation, error) {
	op := &v1.Operation{
		Id: req.GetOperationId(), Namespace: root.Namespace, Queue: root.Queue, Request: req,
		State: v1.Operation_STATE_RUNNING, StartedAt: convert.Timestamp(svc.Now()),
	}
	// This is settled at the start. An operation that began to count when the level rose would report too few.
	if req.GetFilter().GetPayloadContains() != "" && svc.Level.Level() >= feature.Sixth {
		op.UnreadablePayloads = new(int64(0))
	}
	plan, err := planOf(op)
	if err != nil {
		return nil, err
	}
	// An ID that is given twice must not count as one for which no task was found.
	named := map[routing.TaskID]bool{}
	for _, id := range plan.IDs {
		named[id] = true
	}
	op.IdCount = int32(len(named))
	ids, err := svc.partitionsToUpdate(ctx, root, req)
	if err != nil {
		return nil, err
	}
	// Reading the store loads no partition. Every add that was acknowledged is there.
	metas := make([]rows.Meta, len(ids))
	g, reads := errgroup.WithContext(ctx)
	g.SetLimit(background.FanOut)
	for i, id := range ids {
		g.Go(func() (err error) {
			defer svc.Catch(&err)
			metas[i], _, err = svc.StoredMeta(reads, id)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	stored := &v1.StoredOperation{Operation: op}
	for i := range metas {
		if m := &metas[i]; m.Counts.Tasks() > 0 {
			stored.Parts = append(stored.Parts, &v1.OperationPart{Partition: ids[i].Number, StickyWorker: ids[i].Sticky, Uid: m.UID, Before: m.NextSeq})
			plan.Before = m.NextSeq
			plan.Adapt(m)
			op.Total += plan.Estimate(m.Counts)
		}
	}
	if op.GetIdCount() > 0 {
		op.Total = int64(op.GetIdCount())
	}
	if !convert.Moves(op) {
		return stored, nil
	}
	if err := svc.checkPaused(ctx, stored); err != nil {
		return nil, err
	}
	return stored, svc.NoteMoveSource(ctx, root, req.GetToQueue())
}

func (svc *Service) partitionsToUpdate(ctx context.Context, root routing.Partition, req *v1.UpdateTasksRequest) ([]routing.Partition, error) {
	row, err := svc.GetRow(ctx, root.Namespace, root.Queue)
	if err != nil {
		return nil, err
	}
	if to := req.GetToQueue(); to != "" {
		// A mistyped name must not create a queue that nobody polls.
		if _, err := svc.GetRow(ctx, root.Namespace, to); err != nil {
			return nil, err
		}
	}
	return svc.TaskPartitions(ctx, row)
}

// insertOperation stores a new operation and returns it, or else the one that has its ID.
func (svc *Service) insertOperation(ctx context.Context, p background.Partition, fresh *v1.StoredOperation) (stored *v1.StoredOperation, err error) {
	type known struct{ running, ended []*rows.Operation }
	id := fresh.GetOperation().GetId()
	err = putOperation(ctx, p, func(v *storage.View) (k known, err error) {
		if k.running, err = rows.RunningOperations(v, p.UID()); err == nil {
			k.ended, err = rows.EndedOperations(v, p.UID())
		}
		return k, err
	}, func(k known) (_ *partition.PutOperation, err error) {
		for _, row := range slices.Concat(k.running, k.ended) {
			if row.ID == id {
				stored, err = convert.DecodeOperation(row)
				return nil, err
			}
		}
		if convert.Moves(fresh.GetOperation()) {
			if err := convert.CheckNoMove(k.running); err != nil {
				return nil, err
			}
		}
		forget, room := bulkrules.MakeRoom(k.ended, svc.Now())
		switch meta := map[string]string{"queue": p.ID().Queue}; {
		case len(k.running) >= api.MaxRunningOperations:
			return nil, reason.New(codes.FailedPrecondition, reason.TooManyOperations, meta,
				"queue %q has %d running operations, which is its limit; wait for one to end, or stop one", p.ID().Queue, len(k.running))
		case !room:
			return nil, reason.New(codes.FailedPrecondition, reason.TooManyOperations, meta,
				"queue %q has had too many operations in the last 10 minutes; wait, and select more tasks with each", p.ID().Queue)
		}
		stored = fresh
		row, err := encodeOperation(rand.Uint64(), fresh)
		return &partition.PutOperation{Operation: row, New: true, Forget: forget}, err
	})
	return stored, err
}

func (svc *Service) stopOperation(ctx context.Context, req *v1.StopOperationRequest) (stored *v1.StoredOperation, err error) {
	err = svc.With(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), func(p background.Partition) (err error) {
		stored, err = svc.editOperation(ctx, p, req.GetId(), func(s *v1.StoredOperation) { s.Operation.State = v1.Operation_STATE_STOPPING })
		return err
	})
	return stored, err
}

// editOperation changes an operation unless it has ended, and returns it as it is afterwards. edit may run more than once.
func (svc *Service) editOperation(ctx context.Context, p background.Partition, id string, edit func(*v1.StoredOperation)) (stored *v1.StoredOperation, err error) {
	err = putOperation(ctx, p, func(v *storage.View) (*rows.Operation, error) {
		return rows.GetOperation(v, p.UID(), id)
	}, func(old *rows.Operation) (_ *partition.PutOperation, err error) {
		if old == nil {
			return nil, apierr.OperationNotFound(p.ID().Queue, id)
		}
		if stored, err = convert.DecodeOperation(old); err != nil || old.EndedAt != 0 {
			return nil, err
		}
		edit(stored)
		row, err := encodeOperation(old.Number, stored)
		if row == *old {
			return nil, err
		}
		return &partition.PutOperation{Operation: row}, err
	})
	return stored, err
}

// putOperation writes what decide makes of a lookup, if anything, and starts over if another write has come first.
func putOperation[T any](ctx context.Context, p background.Partition, look func(*storage.View) (T, error), decide func(T) (*partition.PutOperation, error)) error {
	for {
		var put *partition.PutOperation
		var refusal error
		_, err := background.Lookup(ctx, p, look, func(found T, look uint64) partition.AnyRequest {
			if put, refusal = decide(found); put == nil || refusal != nil {
				return nil
			}
			put.Look = look
			return put
		})
		if err = cmp.Or(err, refusal); err != nil || put == nil || !put.Stale {
			return err
		}
	}
}

func encodeOperation(number uint64, s *v1.StoredOperation) (rows.Operation, error) {
	// The same content must have the same bytes, so that an unchanged row is not written.
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(s)
	row := rows.Operation{ID: s.GetOperation().GetId(), Number: number, Data: string(data)}
	if at := s.GetOperation().GetEndedAt(); at != nil {
		row.EndedAt = at.AsTime().UnixNano()
	}
	return row, err
}
