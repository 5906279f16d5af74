package fanout

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The tasks of a backup arrive like those that are moved from another queue, so they keep their IDs even just after a purge, and can
// be dead. No outbox vouches for the delivery. Instead, each try first looks for the IDs, and the queue's row says how far the restore
// has come, which outlasts the IDs of completed tasks.

// returning is a task on its way back.
type returning struct {
	rows.Message
	key    string // see keyhome.Of
	home   *int32 // if a partition has named it
	waited bool
}

// RestoreTasks adds tasks of a backup to a queue; see BackupService.
func (q *Queues) RestoreTasks(ctx context.Context, req *v1.RestoreTasksRequest) (*v1.RestoreTasksResponse, error) {
	row, err := q.queueToRestore(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &v1.RestoreTasksResponse{}
	count := int64(len(req.GetTasks()))
	if row.GetRestoredBackup() == req.GetBackup() && !req.GetAgain() {
		resp.Repeated = min(max(row.GetRestoredTasks()-req.GetOffset(), 0), count)
	}
	if resp.Repeated == count {
		return resp, nil
	}
	var tasks []*returning
	for i, t := range req.GetTasks()[resp.Repeated:] {
		spec, m, err := convert.Restored(t, q.now(), row.GetConfig().GetTimeToLive().AsDuration())
		if err != nil {
			return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "a task of the backup cannot be read: %v", err)
		}
		m.Number = uint64(i + 1)
		if spec == nil {
			resp.Expired++
		} else {
			tasks = append(tasks, &returning{Message: m, waited: t.GetWaited(), key: keyhome.Of(spec.GetKey(), spec.GetUnique().GetValue())})
		}
	}
	if tasks, err = q.onlyMissing(ctx, row, tasks, resp); err != nil {
		return nil, err
	}
	var left []*returning
	err = q.deliverRestored(ctx, row, tasks)
	if reason.Of(err) == reason.RestoreRefused {
		resp.Refusal = status.Convert(err).Message()
		left, err = q.onlyMissing(ctx, row, slices.Clone(tasks), &v1.RestoreTasksResponse{})
	}
	if err != nil {
		return nil, err
	}
	resp.Restored = int64(len(tasks) - len(left))
	resp.RestoredWaited = countWaited(tasks) - countWaited(left)
	if len(left) > 0 { // The next run begins with the first task that is missing.
		count = resp.Repeated + int64(left[0].Number) - 1
	}
	_, err = q.ChangeRow(ctx, row.GetNamespace(), row.GetName(), func(row *v1.StoredQueue) error {
		row.RestoredBackup = req.GetBackup()
		row.RestoredTasks = req.GetOffset() + count
		return nil
	})
	return resp, err
}

func countWaited(tasks []*returning) (n int64) {
	for _, t := range tasks {
		if t.waited {
			n++
		}
	}
	return n
}

func (q *Queues) queueToRestore(ctx context.Context, req *v1.RestoreTasksRequest) (*v1.StoredQueue, error) {
	namespace := req.GetNamespace()
	queue := req.GetQueue()
	row, err := q.GetRow(ctx, namespace, queue)
	if reason.Of(err) == reason.QueueNotFound {
		_, err = q.CreateQueue(ctx, &v1.CreateQueueRequest{Namespace: namespace, Queue: queue, Config: req.GetConfig()})
		if err == nil || reason.Of(err) == reason.QueueAlreadyExists {
			row, err = q.GetRow(ctx, namespace, queue)
		}
	}
	switch {
	case err != nil:
	case row.GetDeleting():
		err = reason.New(codes.FailedPrecondition, reason.RestoreRefused, nil, "queue %q is being deleted; finish that first", queue)
	case req.GetConfig().GetOrdered() && !row.GetConfig().GetOrdered():
		err = reason.New(codes.FailedPrecondition, reason.RestoreRefused, nil,
			"queue %q is ordered in the backup but not here, perhaps because a client has created it again; delete it first", queue)
	case req.GetPaused() && !row.GetPaused():
		_, err = q.PauseQueue(ctx, &v1.PauseQueueRequest{Namespace: namespace, Queue: queue})
	}
	return row, err
}

// onlyMissing returns the tasks that no partition knows, except as cancelled, and counts the others.
func (q *Queues) onlyMissing(ctx context.Context, row *v1.StoredQueue, tasks []*returning, counts *v1.RestoreTasksResponse) ([]*returning, error) {
	ids, err := q.TaskPartitions(ctx, row)
	for i := 0; i < len(ids) && len(tasks) > 0 && err == nil; i++ {
		var gone map[*returning]bool
		gone, err = views.Stored(ctx, q, ids[i], func(v *storage.View, uid uint64) (map[*returning]bool, error) {
			ahead := rows.ReadAhead(v, len(tasks), func(v rows.View, k int) { _, _, _ = rows.FindTask(v, uid, tasks[k].ID) })
			gone := map[*returning]bool{}
			for _, t := range tasks {
				if f, ok, err := rows.FindTask(ahead, uid, t.ID); err != nil {
					return nil, err
				} else if ok && f.Ended != rows.EndingCancelled {
					gone[t] = f.Gone
				}
			}
			return gone, nil
		})
		tasks = slices.DeleteFunc(tasks, func(t *returning) bool {
			ended, known := gone[t]
			if ended {
				counts.Ended++
			} else if known {
				counts.Present++
			}
			return known
		})
	}
	return tasks, err
}

// deliverRestored returns when all tasks have arrived.
func (q *Queues) deliverRestored(ctx context.Context, row *v1.StoredQueue, tasks []*returning) (err error) {
	for pause := pace.Doubling(firstPause, lastPause); ; {
		byHome := map[int32][]*returning{}
		placement := queuerow.PlacementOf(row)
		for _, t := range tasks {
			home := placement.Home(t.ID)
			if t.home != nil {
				home = *t.home
				t.home = nil
			} else if t.key != "" {
				home = keyhome.Home(t.key, queuerow.CountsOf(row).GetWrite())
			}
			byHome[home] = append(byHome[home], t)
		}
		tasks = nil
		for home, some := range byHome {
			left, err := q.deliverTo(ctx, row, home, some)
			if err != nil {
				return err
			}
			tasks = append(tasks, left...)
		}
		if len(tasks) == 0 {
			return nil
		}
		if !pause.Sleep(ctx) {
			return ctx.Err()
		}
		if row, err = q.GetRow(ctx, row.GetNamespace(), row.GetName()); err == nil {
			tasks, err = q.onlyMissing(ctx, row, tasks, &v1.RestoreTasksResponse{})
		}
		if err != nil {
			return err
		}
	}
}

// deliverTo offers tasks to a partition, and returns those that it may not have taken.
func (q *Queues) deliverTo(ctx context.Context, row *v1.StoredQueue, home int32, tasks []*returning) ([]*returning, error) {
	id := routing.Root(row.GetNamespace(), row.GetName()).Sibling(home)
	req := &v1.DeliverMessagesRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: home, SourceQueue: id.Queue, Placement: queuerow.PlacementVersion(row)}
	var resp *v1.DeliverMessagesResponse
	call := func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.DeliverMessages(ctx, req)
		return err
	}
	if err := q.callOwner(ctx, id, call); err != nil || resp.GetTicket() == 0 {
		return tasks, err
	}
	req.Ticket = resp.GetTicket()
	byNumber := map[uint64]*returning{}
	for _, t := range tasks {
		req.Messages = append(req.Messages, &v1.DeliverMessagesRequest_Message{Number: t.Number, Row: t.Append(nil)})
		byNumber[t.Number] = t
	}
	if err := q.callOwner(ctx, id, call); err != nil {
		return nil, err
	}
	for _, r := range resp.GetRefusals() {
		if r.GetError() != nil {
			return nil, reason.New(codes.FailedPrecondition, reason.RestoreRefused, nil, "queue %q refuses a task: %s", id.Queue, r.GetError().GetMessage())
		}
		byNumber[r.GetNumber()].home = r.Partition
	}
	return slices.DeleteFunc(tasks, func(t *returning) bool { return slices.Contains(resp.GetApplied(), t.Number) }), nil
}
