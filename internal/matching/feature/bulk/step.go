package bulk

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// arrivalTime is how long a step of a move waits for the previous page to arrive.
const arrivalTime = 2 * time.Second

// moveOrders has a *bulkrules.Order for the number of each move that is under way in a partition.
type moveOrders struct{ sync.Map }

var errOperationEnded = reason.New(codes.NotFound, reason.OperationNotFound, nil, "the operation has ended")

var errLevelBehind = reason.New(codes.Unavailable, reason.NotReady, nil, "its owner has yet to learn that the upgrade is finished")

// StepOperation applies the next page of an operation. Repeating a request takes another step, and never the same one again.
func (svc *Service) StepOperation(ctx context.Context, req *v1.StepOperationRequest) (*v1.StepOperationResponse, error) {
	op, known := req.GetOperation(), req.GetPart()
	id, err := background.PartitionOf(&v1.PartitionHeader{Partition: known.GetPartition(), StickyWorker: known.GetStickyWorker()}, op.GetNamespace(), op.GetQueue())
	if err != nil {
		return nil, err
	}
	plan, err := planOf(op)
	if err != nil {
		return nil, err
	}
	// The root has learnt of the level first, and asks again. Until then, the partition might store its cursor without the count.
	if plan.CountsUnreadable && svc.Level.Level() < feature.Sixth {
		return nil, errLevelBehind
	}
	// A partition is given up only when it is empty, and not while the counts of a running operation are there.
	part := rows.OperationPart{Examined: known.GetExamined(), Changed: known.GetChanged(), Skipped: known.GetSkipped(), Done: true}
	part.AddUnreadable(known.GetUnreadablePayloads())
	m, ok, err := svc.StoredMeta(ctx, id)
	if err == nil && ok && m.UID == known.GetUid() {
		err = svc.With(ctx, id, func(p background.Partition) error {
			if p.UID() != known.GetUid() {
				return nil
			}
			next, err := svc.step(ctx, p, req, *plan)
			if err == nil {
				part = next
			}
			return err
		})
		if background.GivenUp(err, id) && m.Counts.Tasks() == 0 {
			err = nil // Only the ids of its ended tasks are left.
		}
	}
	if err != nil {
		return nil, err
	}
	return &v1.StepOperationResponse{Part: &v1.OperationPart{
		Partition: id.Number, StickyWorker: id.Sticky, Uid: known.GetUid(), Before: known.GetBefore(),
		Examined: part.Examined, Changed: part.Changed, Skipped: part.Skipped, Skips: part.Skips(), Flagged: part.Flagged(), Done: part.Done,
		UnreadablePayloads: part.Unreadable(),
	}}, nil
}

// step applies the next page of an operation, or ends its part if it is stopping. It returns the part as it is stored.
func (svc *Service) step(ctx context.Context, p background.Partition, req *v1.StepOperationRequest, plan bulkrules.Plan) (part rows.OperationPart, err error) {
	op := req.GetOperation()
	to, stopping := op.GetRequest().GetToQueue(), op.GetState() != v1.Operation_STATE_RUNNING
	if plan.Action.Rewrites() && !plan.DryRun && !stopping {
		if err := svc.CheckRoom(p.ID()); err != nil {
			return part, err
		}
	}
	// Users cannot see tasks in the outbox, so there is one page at most. It also means that "done" is "arrived".
	if plan.Action == bulkrules.Move && !plan.DryRun && !stopping {
		if err := messaging.AwaitArrival(ctx, p, to, arrivalTime); err != nil {
			return part, err
		}
	}
	plan.Before, plan.TimeToLive, plan.Ordered = req.GetPart().GetBefore(), int64(req.GetTimeToLive().AsDuration()), p.Settings().Ordered
	plan.Sticky, plan.SkipDead = p.ID().Sticky != "", p.Settings().SkipDead
	if plan.Action == bulkrules.Move {
		order, _ := background.State[moveOrders](p).LoadOrStore(req.GetNumber(), &bulkrules.Order{})
		plan.Order = order.(*bulkrules.Order)
		defer func() {
			if part.Done || stopping || errors.Is(err, errOperationEnded) {
				background.State[moveOrders](p).Delete(req.GetNumber())
			}
		}()
	}
	if plan.Filter.Silent && !stopping {
		d := &partition.Describe{MaxPollers: 1, ListSilent: true}
		if err := p.Request(d); err != nil {
			return part, err
		}
		plan.Filter.SilentLeases = d.SilentLeases
	}
	screen := svc.screenPlan(p.ID(), &plan)
	catchUp := svc.dependents.CatchUp(ctx, p.ID())
	type lookup struct {
		bulkrules.Page
		stored  *rows.OperationPart        // nil before the first step
		others  []*rows.OperationPart      // read only then
		sources map[routing.Partition]bool // to await before a redrive
	}
	look := func(v *storage.View) (l lookup, err error) {
		l.Part.Number = req.GetNumber()
		if ok, err := rows.Get(v, p.UID(), &l.Part); err != nil {
			return l, err
		} else if stored := l.Part; ok {
			l.stored = &stored
		} else if l.others, err = rows.OperationParts(v, p.UID()); err != nil {
			return l, err
		}
		if m, err := views.Meta(v, p.ID()); err != nil {
			return l, err
		} else if m != nil {
			plan.Adapt(m)
		}
		l.Part.Done = l.Part.Done || stopping
		plan.Clock = p.Clock(svc.Now())
		plan.Paused = p.Settings().Paused
		l.Page, err = plan.Read(v, p.UID(), l.Part, int(req.GetLimit()))
		if err == nil && plan.Action == bulkrules.Redrive {
			l.sources, err = catchUp.Sources(v, p.UID(), rows.Stored(l.Tasks))
		}
		return l, err
	}
	for stale := true; stale && err == nil; {
		var sources map[routing.Partition]bool
		err = svc.WithPage(ctx, func() error {
			var u *partition.UpdateTasks
			var refusal error
			var counted int64 // before this page; a dry run has counted its tasks already
			_, err := background.Lookup(ctx, p, look, func(l lookup, look uint64) partition.AnyRequest {
				if sources = l.sources; len(sources) > 0 || screen.Incomplete() {
					return nil
				}
				u = &partition.UpdateTasks{Look: look, Plan: &plan, Page: l.Page, Queue: to}
				if counted = l.Part.Changed; l.stored == nil {
					u.Forget, refusal = svc.beginPart(ctx, p.ID().Sibling(0), l.Part.Number, l.others)
				}
				if refusal = cmp.Or(refusal, waitError(&l.Page, p.ID())); plan.Action == bulkrules.Move && refusal == nil {
					u.Specs, refusal = svc.movedSpecs(&plan, l.Tasks, p.ID().Queue)
				}
				if refusal != nil || l.stored != nil && l.stored.Done {
					return nil
				}
				return u
			})
			if err = cmp.Or(err, refusal); err == nil && u != nil {
				part, stale = u.Part, u.Stale
				svc.metrics.changed.WithLabelValues(actionLabel(op.GetRequest().GetAction())).Add(float64(part.Changed - counted))
			}
			return err
		})
		if len(sources) > 0 {
			catchUp.Await(ctx, sources)
		}
		if err == nil {
			err = screen.Resolve(ctx)
		}
	}
	if screen.Used() {
		failurehandlers.Await(ctx, p)
	}
	if err == nil && plan.Purge && !plan.DryRun && part.Done && part.Changed > 0 {
		err = forgetVoidWindows(ctx, p)
	}
	return part, err
}

// beginPart makes sure that an operation is running, and returns those of some parts whose operations have ended. The
// parts must have been read before.
func (svc *Service) beginPart(ctx context.Context, root routing.Partition, number uint64, parts []*rows.OperationPart) ([]*rows.OperationPart, error) {
	running, err := svc.runningOperations(ctx, root)
	if err != nil || !running[number] {
		return nil, cmp.Or(err, error(errOperationEnded))
	}
	return slices.DeleteFunc(parts, func(p *rows.OperationPart) bool { return running[p.Number] }), nil
}

// runningOperations returns the numbers of the operations of a queue that have not ended.
func (svc *Service) runningOperations(ctx context.Context, root routing.Partition) (map[uint64]bool, error) {
	all, err := views.Stored(ctx, svc.Queues, root, func(v *storage.View, uid uint64) ([]*rows.Operation, error) { return rows.RunningOperations(v, uid) })
	numbers := map[uint64]bool{}
	for _, o := range all {
		numbers[o.Number] = true
	}
	return numbers, err
}

// CountsForOperation reports whether a partition has a part that its root may still ask for.
func (svc *Service) CountsForOperation(ctx context.Context, id routing.Partition) (bool, error) {
	parts, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) ([]*rows.OperationPart, error) { return rows.OperationParts(v, uid) })
	if err != nil || len(parts) == 0 {
		return false, err
	}
	running, err := svc.runningOperations(ctx, id.Sibling(0))
	return slices.ContainsFunc(parts, func(p *rows.OperationPart) bool { return running[p.Number] }), err
}

// planOf returns the plan of an operation, without what depends on the partition and the time.
func planOf(op *v1.Operation) (*bulkrules.Plan, error) {
	req := op.GetRequest()
	p := &bulkrules.Plan{Action: bulkrules.Action(req.GetAction()), Priority: uint8(req.GetPriority()), DryRun: req.GetDryRun(), FailedDependents: req.IncludeFailedDependents}
	p.SkipHandled = req.GetSkipHandled()
	p.KeepStarted = req.GetKeepStarted()
	p.Purge = req.GetPurge()
	p.CountsUnreadable = op != nil && op.UnreadablePayloads != nil
	// A newer frontend may have accepted more. Ignoring a condition would change too many tasks.
	unknown := len(req.ProtoReflect().GetUnknown())+len(req.GetFilter().ProtoReflect().GetUnknown()) > 0
	badPriority := p.Action == bulkrules.SetPriority && (p.Priority < 1 || p.Priority > rows.MaxPriority)
	if unknown || badPriority || p.Action < bulkrules.Cancel || p.Action > bulkrules.Release {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil,
			"a node that owns the queue does not understand this operation; check that all nodes have the same version")
	}
	if p.StartedAt = op.GetStartedAt().AsTime().UnixNano(); p.Action == bulkrules.Delay {
		p.At = convert.Start(req.GetRunAt(), req.GetDelay(), p.StartedAt)
	}
	var err error
	p.FromStep = req.GetFromStep()
	p.Filter = convert.FilterOf(req.GetFilter())
	p.IDs, err = parseIDs(req.GetIds())
	return p, err
}

// movedSpecs returns the messages for tasks that an operation moves. Unlike dead letters, they may still have a time to
// wait for and a time to live.
func (svc *Service) movedSpecs(p *bulkrules.Plan, tasks []rows.Found, from string) (specs [][]byte, err error) {
	specs = make([][]byte, len(tasks))
	for i := range tasks {
		f := &tasks[i]
		f.Cause.Handler = f.HandlerLink()
		s, start := svc.movedSpec(f, from, false), p.Start(f)
		s.RunAt = convert.Timestamp(start)
		if f.Body.ExpiresAt != 0 && !f.Started() {
			// The destination refuses a task that can never start, and would do so for ever.
			s.TimeToLive = durationpb.New(time.Duration(max(f.Body.ExpiresAt, start+1, p.Now+1) - p.Now))
		}
		if specs[i], err = proto.Marshal(s); err != nil {
			return nil, err
		}
	}
	return specs, nil
}
