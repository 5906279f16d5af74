package bulk

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The warnings that moved tasks may expire in their destination, and that tasks may expire behind delayed ones.

const (
	// deadlinePages bounds the search for a task with a deadline in one partition, and deadlineTime that in all of them.
	deadlinePages = 4
	deadlineTime  = 2 * time.Second
)

// meetsDeadlines reports whether a move may take along a task that has a deadline, or a delay hold one up. It has to be asked
// before the tasks have changed. The setting of their queue does not tell: it may have changed, and tasks can have a time to
// live of their own.
func (r *operationRun) meetsDeadlines(ctx context.Context, s *v1.StoredOperation) bool {
	plan, err := planOf(s.GetOperation())
	if err != nil || plan.Action != bulkrules.Move && plan.Action != bulkrules.Delay || s.GetOperation().GetState() != v1.Operation_STATE_RUNNING {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, deadlineTime)
	defer cancel()
	// The pages of a dry run have no tasks to look at.
	plan.DryRun, plan.Now = false, r.svc.Now()
	return slices.ContainsFunc(s.GetParts(), func(part *v1.OperationPart) bool {
		if part.GetStickyWorker() != "" && plan.Action == bulkrules.Move {
			return false
		}
		id := r.ID().Sibling(part.GetPartition())
		id.Sticky = part.GetStickyWorker()
		// An error only costs the remark.
		found, _ := views.Stored(ctx, r.svc.Queues, id, func(v *storage.View, uid uint64) (bool, error) {
			if some, err := plan.CanRisk(v, uid); err != nil || !some {
				return false, err
			}
			m, err := views.Meta(v, id)
			if err != nil || m == nil {
				return false, err
			}
			plan.Before, plan.Order = part.GetBefore(), &bulkrules.Order{}
			plan.Adapt(m)
			var page bulkrules.Page
			for range deadlinePages {
				if page, err = plan.Read(v, uid, page.Part, bulkrules.PageTasks); err != nil || page.Part.Done {
					return false, err
				}
				if some, err := plan.Risks(v, uid, page.Tasks); some || err != nil {
					return some, err
				}
			}
			// It may be among the rest, and a needless warning does less harm than a missing one.
			return true, nil
		})
		return found
	})
}

// lossWarning says how a move or a delay may cost tasks, or returns "".
func (r *operationRun) lossWarning(ctx context.Context, s *v1.StoredOperation) string {
	to := s.GetOperation().GetRequest().GetToQueue()
	if changedIn(s.GetParts()) == 0 || to == "" && !r.deadlines {
		return ""
	}
	if to == "" {
		return "other tasks may wait for the delayed ones, as dependents, far behind in a group or to run again; " +
			"those with a time to live expire if it ends meanwhile"
	}
	var warnings []string
	if r.deadlines {
		warnings = append(warnings, fmt.Sprintf("tasks that have a time to live and have never started keep their deadlines, and still expire in queue %q", to))
	}
	// An error only costs the remark.
	destination, _ := r.svc.GetRow(ctx, r.ID().Namespace, to)
	if live := destination.GetConfig().GetTimeToLive().AsDuration(); live > 0 {
		text := fmt.Sprintf("queue %q has a time to live: tasks that arrive without a deadline expire unless they start within %v", to, live)
		if destination.GetPaused() {
			text += ", and it is paused"
		}
		warnings = append(warnings, text)
	}
	return strings.Join(warnings, "; ")
}
