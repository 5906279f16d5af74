package fanout

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// cancelledAtOnce limits the tasks of one call of CancelUnique.
	cancelledAtOnce = 100
	// Dead letters have no index of their unique values, so up to letterPages pages of letterPage are read.
	letterPages, letterPage = 20, 1000
)

type namedTask = v1.CancelUniqueResponse_Item

// CancelUnique cancels the unfinished tasks with a unique value; see TaskService.
func (q *Queues) CancelUnique(ctx context.Context, req *v1.CancelUniqueRequest) (*v1.CancelUniqueResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	resp := &v1.CancelUniqueResponse{}
	if resp.Tasks, err = q.unfinishedNamed(ctx, row, req); err != nil {
		return nil, err
	}
	if queue := row.GetConfig().GetDeadLetterQueue(); queue != "" {
		letters, whole, err := q.namedLetters(ctx, queue, req)
		if err != nil {
			return nil, err
		}
		resp.Tasks = append(resp.Tasks, letters...)
		if !whole {
			resp.UnsearchedQueue = queue
		}
	}
	resp.More = len(resp.Tasks) > cancelledAtOnce
	resp.Tasks = resp.Tasks[:min(len(resp.Tasks), cancelledAtOnce)]
	if req.GetDryRun() {
		return resp, nil
	}
	return resp, q.cancelListed(ctx, req.GetNamespace(), resp)
}

// unfinishedNamed returns the newest first. Cancelling an older one first would let the next one start.
func (q *Queues) unfinishedNamed(ctx context.Context, row *v1.StoredQueue, req *v1.CancelUniqueRequest) ([]*namedTask, error) {
	name := rows.UniqueName{Key: req.GetKey(), Value: req.GetUnique()}
	var mu sync.Mutex
	var found []*rows.Found
	err := q.eachTaskPartition(ctx, []*v1.StoredQueue{row}, func(ctx context.Context, _ *v1.StoredQueue, id routing.Partition) error {
		some, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) ([]*rows.Found, error) {
			return rows.UnfinishedNamed(v, uid, name, req.GetKind(), cancelledAtOnce+1)
		})
		mu.Lock()
		defer mu.Unlock()
		found = append(found, some...)
		return err
	})
	slices.SortFunc(found, func(a, b *rows.Found) int {
		return cmp.Or(cmp.Compare(b.AddedAt, a.AddedAt), cmp.Compare(b.Seq, a.Seq))
	})
	var tasks []*namedTask
	for _, f := range found {
		ref := &v1.TaskRef{Id: f.ID.String(), Queue: req.GetQueue(), Key: req.GetKey()}
		tasks = append(tasks, &namedTask{Task: ref, State: v1.TaskState(search.StateOf(f, search.Clock{Now: q.now()}))})
	}
	return tasks, err
}

// namedLetters returns the dead letters that had the value in the queue of the request, and reports whether it has seen all letters.
func (q *Queues) namedLetters(ctx context.Context, queue string, req *v1.CancelUniqueRequest) (letters []*namedTask, whole bool, _ error) {
	if !access.Viewer(ctx).May(access.Manage, req.GetNamespace(), queue) {
		return nil, false, nil
	}
	filter := &v1.TaskFilter{Key: req.GetKey(), Headers: map[string]string{api.HeaderOriginQueue: req.GetQueue(), api.HeaderOriginUnique: ""}}
	if req.GetKind() != "" {
		filter.Kinds = []string{req.GetKind()}
	}
	list := &v1.ListTasksRequest{Namespace: req.GetNamespace(), Queue: queue, Filter: filter, PageSize: letterPage}
	for range letterPages {
		page, err := q.ListTasks(ctx, list)
		if reason.Of(err) == reason.QueueNotFound {
			return nil, true, nil
		} else if err != nil {
			return nil, false, err
		}
		for _, t := range page.GetTasks() {
			convert.ShowUnique(t)
			if t.GetUnique() != req.GetUnique() || t.GetKey() != req.GetKey() {
				continue
			}
			letter := &namedTask{Task: &v1.TaskRef{Id: t.GetId(), Queue: queue, Key: t.GetKey()}, State: t.GetState()}
			if t.GetState() == v1.TaskState_TASK_STATE_READY {
				letter.State = v1.TaskState_TASK_STATE_DEAD
			}
			letters = append(letters, letter)
		}
		list.PageToken = page.GetNextPageToken()
		if list.PageToken == "" || len(letters) > cancelledAtOnce {
			return letters, true, nil
		}
	}
	return letters, false, nil
}

// cancelListed takes the tasks off the list that have ended meanwhile.
func (q *Queues) cancelListed(ctx context.Context, namespace string, resp *v1.CancelUniqueResponse) error {
	listed := resp.Tasks
	resp.Tasks = nil
	for _, t := range listed {
		_, err := q.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: namespace, Queue: t.Task.Queue, Id: t.Task.Id, Key: t.Task.Key})
		switch reason.Of(err) {
		case reason.TaskMoved, reason.TaskSuperseded: // Its work goes on elsewhere.
			resp.More = true
		case reason.TaskAlreadyCompleted, reason.TaskCancelled, reason.TaskExpired, reason.TaskNotFound:
		default:
			if err != nil {
				return err
			}
			resp.Tasks = append(resp.Tasks, t)
		}
	}
	return nil
}
