package fanout

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Checks that refuse calls which would reorder the tasks of a key during a move.

// maxMoveSources bounds the sources that the row of a queue remembers.
const maxMoveSources = 100

// checkNoMoveFrom is convert.CheckNoMove for a redrive into another queue.
func (q *Queues) checkNoMoveFrom(ctx context.Context, root routing.Partition) error {
	running, err := views.Stored(ctx, q, root, func(v *storage.View, uid uint64) ([]*rows.Operation, error) { return rows.RunningOperations(v, uid) })
	if err != nil {
		return err
	}
	return convert.CheckNoMove(running)
}

// runningMove returns the ID of the operation that moves tasks out of a queue, or "". One that is stopping takes no more.
func (q *Queues) runningMove(ctx context.Context, row *v1.StoredQueue) (string, error) {
	running, err := q.readOperations(ctx, routing.Root(row.GetNamespace(), row.GetName()), true)
	for _, op := range running {
		if convert.Moves(op) && op.GetState() == v1.Operation_STATE_RUNNING {
			return op.GetId(), nil
		}
	}
	return "", err
}

// checkResume refuses to end the pause of an ordered queue during a move out of it.
func (q *Queues) checkResume(ctx context.Context, row *v1.StoredQueue) error {
	if !row.GetPaused() || !row.GetConfig().GetOrdered() {
		return nil
	}
	id, err := q.runningMove(ctx, row)
	if id == "" {
		return err
	}
	return reason.New(codes.FailedPrecondition, reason.TooManyOperations, map[string]string{"queue": row.GetName(), "operation": id},
		"operation %q is moving tasks out of the ordered queue %q, whose workers would overtake them; wait for it to end, or stop it, which can leave a group split between the queues",
		id, row.GetName())
}

// NoteMoveSource records in the row of a destination that a move to it is about to start, as its latest source. Otherwise
// deleting or explaining the destination would have to ask every queue of the namespace.
func (q *Queues) NoteMoveSource(ctx context.Context, source routing.Partition, to string) error {
	row, err := q.GetRow(ctx, source.Namespace, to)
	if all := row.GetMoveSources(); err != nil || len(all) > 0 && all[len(all)-1] == source.Queue {
		return err
	}
	// Sources that are still moving stay among the latest, which are the ones that explanations look at.
	var latest []string
	for _, name := range queuerow.LatestMoveSources(row) {
		if running, _ := q.readOperations(ctx, routing.Root(source.Namespace, name), true); name != source.Queue && convert.MovesTo(running, to) {
			latest = append(latest, name)
		}
	}
	latest = append(latest, source.Queue)
	_, err = q.ChangeRow(ctx, source.Namespace, to, func(row *v1.StoredQueue) error {
		all := append(slices.DeleteFunc(slices.Clone(row.GetMoveSources()), func(name string) bool { return slices.Contains(latest, name) }), latest...)
		row.MoveSources = all[max(len(all)-maxMoveSources, 0):]
		return nil
	})
	return err
}

// checkNoMoveTo refuses to delete a queue that is the destination of a running move, or of tasks that a stopped one has left
// on their way.
func (q *Queues) checkNoMoveTo(ctx context.Context, row *v1.StoredQueue) error {
	namespace, to := row.GetNamespace(), row.GetName()
	for _, name := range row.GetMoveSources() {
		source, err := q.GetRow(ctx, namespace, name)
		if reason.Of(err) == reason.QueueNotFound {
			continue
		} else if err != nil {
			return err
		}
		// The operations come first: one that ends meanwhile has its tasks in the outbox or in the destination.
		running, err := q.readOperations(ctx, routing.Root(namespace, name), true)
		if err != nil {
			return err
		}
		outgoing, err := q.outgoing(ctx, source)
		if err != nil {
			return err
		}
		if outgoing[to] == 0 && !convert.MovesTo(running, to) {
			continue
		}
		from := "another queue"
		if access.Viewer(ctx).May(access.Read, namespace, name) {
			from = `queue "` + name + `"`
		}
		return reason.New(codes.FailedPrecondition, reason.QueueNotEmpty, map[string]string{"queue": to, "moving": "true"},
			"tasks are being moved to queue %q from %s; let them arrive first: with force, those on their way go back as dead, behind the later tasks of their keys", to, from)
	}
	return nil
}
