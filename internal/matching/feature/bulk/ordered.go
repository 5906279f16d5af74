package bulk

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// What keeps the workers of an ordered queue from overtaking a move out of it.

// waitError says what a page waits for, or returns nil.
func waitError(page *bulkrules.Page, id routing.Partition) error {
	queue := id.Queue
	switch meta := map[string]string{"queue": queue}; page.Wait {
	case bulkrules.ForPause:
		return reason.New(codes.FailedPrecondition, reason.QueueNotPaused, meta,
			"queue %q is ordered: pause it first, or its workers would overtake the tasks that are moved", queue)
	case bulkrules.ForLease:
		return reason.New(codes.FailedPrecondition, reason.TaskLeased, meta,
			"the move waits for the lease of task %s to end, so that its group stays in order; if its worker is gone, end it with: %s", page.WaitsAt,
			text.Command(id.Namespace, "task update", []string{queue, fmt.Sprint(page.WaitsAt)}, "--release"))
	}
	return nil
}

// checkPaused refuses a move whose first page in some partition would wait for a pause. It only spares the caller an
// operation that stands still: each step decides for itself.
func (svc *Service) checkPaused(ctx context.Context, s *v1.StoredOperation) error {
	op := s.GetOperation()
	plan, err := planOf(op)
	if err != nil || plan.Action != bulkrules.Move {
		return err
	}
	row, err := svc.GetRow(ctx, op.GetNamespace(), op.GetQueue())
	if err != nil || !row.GetConfig().GetOrdered() || row.GetPaused() {
		return err
	}
	// Without SkipDead, the page begins with the groups, where the tasks in question are.
	plan.DryRun, plan.Ordered, plan.Now = false, true, svc.Now()
	for _, part := range s.GetParts() {
		if part.GetStickyWorker() != "" {
			continue
		}
		id := routing.Root(op.GetNamespace(), op.GetQueue()).Sibling(part.GetPartition())
		page, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (bulkrules.Page, error) {
			m, err := views.Meta(v, id)
			if err != nil || m == nil || m.Counts.Tasks() == m.Counts.Dead {
				return bulkrules.Page{}, err
			}
			plan.Before, plan.Order = part.GetBefore(), &bulkrules.Order{}
			plan.Adapt(m)
			return plan.Read(v, uid, rows.OperationPart{}, bulkrules.PageTasks)
		})
		if err != nil {
			return err
		}
		if err := waitError(&page, id); err != nil {
			return err
		}
	}
	return nil
}

// wouldBeRefused says why the move that a dry run has counted could not start, or returns "". The dry run itself is never
// refused, so that nobody has to pause a queue in order to count.
func (svc *Service) wouldBeRefused(ctx context.Context, s *v1.StoredOperation) string {
	if s.GetOperation().GetRequest().GetDryRun() {
		// Any other error only costs the remark.
		if err := svc.checkPaused(ctx, s); reason.Of(err) == reason.QueueNotPaused {
			return "the move would be refused: " + reason.From(err).Message()
		}
	}
	return ""
}
