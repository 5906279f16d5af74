package messaging

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// isOrder reports whether a message changes a task that exists.
func isOrder(m rows.Message) bool {
	return m.Kind == rows.MessageCancel || m.Kind == rows.MessageRedrive
}

// carryOut carries out the orders at the start of a page. Repeating one does no harm, so they need no ticket.
func (c *relay) carryOut(ctx context.Context, page []rows.Message) (err error) {
	ctx, stop := c.withAdaptiveTimeout(ctx)
	defer stop()
	u := &partition.UpdateStream{}
	for _, m := range page {
		if !isOrder(m) {
			break
		}
		do := c.cancelTask
		if m.Kind == rows.MessageRedrive {
			do = c.redriveTask
		}
		if err = do(ctx, &m); err != nil {
			break
		}
		u.Done = append(u.Done, m.Number)
	}
	if len(u.Done) == 0 {
		return err
	}
	return c.update(u)
}

func (c *relay) cancelTask(ctx context.Context, m *rows.Message) error {
	spec, err := SpecOf(m)
	if err != nil {
		return err
	}
	// The add of this task may still be in another stream. Asking afterwards would miss one that arrives in between.
	overtakes, err := background.View(ctx, c.Partition, func(v *storage.View) (found bool, err error) {
		streams, err := rows.Streams(v, c.UID())
		for _, l := range streams {
			if err == nil && !found && l.Tasks && l.Queue == c.stream.Queue {
				found, err = rows.HasMessages(v, c.UID(), l.OutboxStream, 0, m.Number)
			}
		}
		return found, err
	})
	if err != nil {
		return err
	}
	_, err = c.svc.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: c.ID().Namespace, Queue: c.stream.Queue, Id: spec.GetId(), Key: spec.GetKey()})
	switch reason.Of(err) {
	case reason.TaskNotFound:
		if overtakes {
			return background.ErrLater
		}
		return nil
	case reason.TaskAlreadyCompleted, reason.TaskCancelled, reason.TaskExpired, reason.TaskMoved, reason.TaskSuperseded:
		return nil
	}
	return err
}

func (c *relay) redriveTask(ctx context.Context, m *rows.Message) error {
	_, err := c.svc.RedriveDeadTasks(ctx, &v1.RedriveDeadTasksRequest{Namespace: c.ID().Namespace, Queue: c.stream.Queue, Ids: []string{m.ID.String()}})
	// A child that is no longer dead has sent its caller another report, or will send one.
	if reason.Of(err) == reason.TaskNotFound {
		return nil
	}
	return err
}

// CancelChildren cancels the tasks in other queues that the callers of a partition have gathered, before its rows are deleted.
func (svc *Service) CancelChildren(ctx context.Context, id routing.Partition) error {
	for from, more := []byte(nil), true; more; more = from != nil {
		var next []byte
		children, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (children []rows.StepTask, err error) {
			children, next, err = rows.OpenChildren(v, uid, from, background.PageRows)
			return children, err
		})
		if err != nil {
			return err
		}
		children = slices.DeleteFunc(children, func(t rows.StepTask) bool { return t.Queue == id.Queue })
		if err := background.Each(svc.Node, slices.All(children), func(_ int, t rows.StepTask) error {
			_, err := svc.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: id.Namespace, Queue: t.Queue, Id: t.ID.String(), Key: t.Key})
			if code := status.Code(err); code == codes.NotFound || code == codes.FailedPrecondition {
				return nil // It has ended or never arrived, or its own queue is being deleted.
			}
			return err
		}); err != nil {
			return err
		}
		from = next
	}
	return nil
}
