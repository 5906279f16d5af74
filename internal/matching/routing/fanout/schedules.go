package fanout

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/schedules"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// The calls of ScheduleService. Changes go to the owner of the queue's root. Reads go to the store, so that looking at
// schedules loads no partition.

type scheduleAddress interface {
	GetNamespace() string
	GetQueue() string
	GetName() string
}

// changeSchedule may send a change more than once, which is safe because all of them are idempotent.
func (q *Queues) changeSchedule(ctx context.Context, at scheduleAddress, req *v1.ChangeScheduleRequest) (resp *v1.ChangeScheduleResponse, err error) {
	req.Namespace, req.Queue, req.Name = at.GetNamespace(), at.GetQueue(), at.GetName()
	unsure := false
	err = q.callOwner(ctx, routing.Root(req.Namespace, req.Queue), func(peer v1.MatchingServiceServer) (err error) {
		resp, err = peer.ChangeSchedule(ctx, req)
		if unsure && req.GetDelete() && reason.Of(err) == reason.ScheduleNotFound {
			return nil // The earlier try got through.
		}
		unsure = unsure || reason.Of(err) == reason.OutcomeUnknown
		return err
	})
	schedules.Explain(resp.GetSchedule()) // An owner of an earlier version does not.
	return resp, err
}

// PutSchedule creates or updates a schedule; see ScheduleService.
func (q *Queues) PutSchedule(ctx context.Context, req *v1.PutScheduleRequest) (*v1.PutScheduleResponse, error) {
	resp, err := q.changeSchedule(ctx, req, &v1.ChangeScheduleRequest{Owner: req.GetOwner(), Change: &v1.ChangeScheduleRequest_Put{Put: req.GetSpec()}})
	return &v1.PutScheduleResponse{Schedule: resp.GetSchedule()}, err
}

// PauseSchedule stops a schedule from firing; see ScheduleService.
func (q *Queues) PauseSchedule(ctx context.Context, req *v1.PauseScheduleRequest) (*v1.PauseScheduleResponse, error) {
	resp, err := q.changeSchedule(ctx, req, &v1.ChangeScheduleRequest{Change: &v1.ChangeScheduleRequest_Paused{Paused: true}})
	return &v1.PauseScheduleResponse{Schedule: resp.GetSchedule()}, err
}

// ResumeSchedule lets a schedule fire again; see ScheduleService.
func (q *Queues) ResumeSchedule(ctx context.Context, req *v1.ResumeScheduleRequest) (*v1.ResumeScheduleResponse, error) {
	resp, err := q.changeSchedule(ctx, req, &v1.ChangeScheduleRequest{Change: &v1.ChangeScheduleRequest_Paused{Paused: false}})
	return &v1.ResumeScheduleResponse{Schedule: resp.GetSchedule()}, err
}

// DeleteSchedule deletes a schedule; see ScheduleService.
func (q *Queues) DeleteSchedule(ctx context.Context, req *v1.DeleteScheduleRequest) (*v1.DeleteScheduleResponse, error) {
	_, err := q.changeSchedule(ctx, req, &v1.ChangeScheduleRequest{Change: &v1.ChangeScheduleRequest_Delete{Delete: true}})
	return &v1.DeleteScheduleResponse{}, err
}

// PruneSchedules deletes the schedules that their owner no longer declares; see ScheduleService.
func (q *Queues) PruneSchedules(ctx context.Context, req *v1.PruneSchedulesRequest) (resp *v1.PruneSchedulesResponse, err error) {
	names := slices.Clone(req.GetQueues())
	if len(names) == 0 {
		if names, err = q.visibleQueues(ctx, access.Manage, req.GetNamespace(), "", math.MaxInt); err != nil {
			return nil, err
		}
	}
	keep := map[string]map[string]bool{}
	var first []string // Their marks must go even if the call runs out of time.
	for _, ref := range req.GetKeep() {
		if keep[ref.GetQueue()] == nil {
			keep[ref.GetQueue()], first = map[string]bool{}, append(first, ref.GetQueue())
		}
		keep[ref.GetQueue()][ref.GetName()] = true
	}
	slices.Sort(names)
	resp = &v1.PruneSchedulesResponse{}
	for _, queue := range append(first, slices.DeleteFunc(slices.Compact(names), func(queue string) bool { return keep[queue] != nil })...) {
		if err := q.pruneQueue(ctx, req, queue, keep[queue], resp); err != nil {
			return nil, err
		}
	}
	for _, ref := range req.GetKeep() {
		if keep[ref.GetQueue()][ref.GetName()] {
			resp.Missing = append(resp.Missing, ref)
		}
	}
	return resp, nil
}

// pruneQueue deals with the schedules of one queue, and removes those that exist from keep.
func (q *Queues) pruneQueue(ctx context.Context, req *v1.PruneSchedulesRequest, queue string, keep map[string]bool, resp *v1.PruneSchedulesResponse) error {
	for from := ""; ; {
		page, err := q.readSchedules(ctx, routing.Root(req.GetNamespace(), queue), from, math.MaxInt, api.PageBytes)
		if err != nil || len(page) == 0 {
			return err
		}
		for _, s := range page {
			owner, omittedAt := s.Owner()
			kept := keep[s.Name]
			if delete(keep, s.Name); owner != req.GetOwner() || kept && omittedAt == 0 {
				continue
			}
			change := &v1.ChangeScheduleRequest{Owner: owner, Change: &v1.ChangeScheduleRequest_Omit{Omit: req.GetGrace()}}
			if kept {
				change.Change = &v1.ChangeScheduleRequest_Keep{Keep: true}
			}
			changed, err := q.changeSchedule(ctx, &v1.GetScheduleRequest{Namespace: req.GetNamespace(), Queue: queue, Name: s.Name}, change)
			switch ref := (&v1.ScheduleRef{Queue: queue, Name: s.Name}); {
			case err != nil && reason.From(err).Code() != codes.NotFound:
				return err
			case changed.GetSchedule() == nil && kept:
				resp.Missing = append(resp.Missing, ref)
			case changed.GetSchedule() == nil:
				resp.Deleted = append(resp.Deleted, ref)
			case changed.GetSchedule().GetOmittedAt() != nil:
				resp.Omitted = append(resp.Omitted, ref)
			}
		}
		from = page[len(page)-1].Name + "\x00"
	}
}

// RunSchedule requests an extra fire; see ScheduleService.
func (q *Queues) RunSchedule(ctx context.Context, req *v1.RunScheduleRequest) (*v1.RunScheduleResponse, error) {
	root := routing.Root(req.GetNamespace(), req.GetQueue())
	c, err := q.getSchedule(ctx, root, req.GetName())
	if err != nil {
		return nil, err
	}
	if c.RunTask.String() != req.GetTaskId() {
		if err := q.checkRun(ctx, root, c); err != nil {
			return nil, err
		}
	}
	resp, err := q.changeSchedule(ctx, req, &v1.ChangeScheduleRequest{Change: &v1.ChangeScheduleRequest_Run{Run: req.GetTaskId()}})
	if err != nil {
		return nil, err
	}
	task := &v1.GetTaskRequest{Namespace: root.Namespace, Queue: root.Queue, Id: resp.GetTaskId(), Key: resp.GetSchedule().GetSpec().GetTask().GetKey()}
	q.awaitArrival(ctx, task)
	return &v1.RunScheduleResponse{TaskId: task.Id, Key: task.Key}, nil
}

// arrivalTime is how long a caller waits for a task in the outbox. It stays there for longer if its queue is full.
const arrivalTime = 2 * time.Second

// awaitArrival waits until a task can be found, so that its caller can go on to await it.
func (q *Queues) awaitArrival(ctx context.Context, task *v1.GetTaskRequest) {
	ctx, cancel := context.WithTimeout(ctx, arrivalTime)
	defer cancel()
	for pause := pace.Doubling(time.Millisecond, 100*time.Millisecond); pause.Sleep(ctx); {
		if _, err := q.GetTask(ctx, task); reason.Of(err) != reason.TaskNotFound {
			return
		}
	}
}

// checkRun refuses a run whose task would not appear. The fire does not rely on this; it only keeps the caller from
// waiting in vain.
func (q *Queues) checkRun(ctx context.Context, root routing.Partition, c *rows.Schedule) error {
	if s := schedules.Open(c); s.MindsOverlap() {
		switch _, overlaps, err := q.LastTask(ctx, root, c); {
		case err != nil:
			return err
		case overlaps && s.SkipsOverlap():
			return reason.New(codes.FailedPrecondition, reason.ScheduleOverlap, map[string]string{"task": c.LastTask.String()},
				"schedule %q skips overlaps, and its task %s has not ended; wait for that task or cancel it", c.Name, c.LastTask)
		case overlaps && !c.Pending:
			return nil // Replacing the last task may make room.
		}
	}
	row, err := q.GetRow(ctx, root.Namespace, root.Queue)
	limit := row.GetConfig().GetMaxLength()
	if err != nil || limit == 0 || row.GetConfig().GetDropOldest() {
		return err
	}
	var waiting atomic.Int64
	err = q.each(ctx, queuerow.CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		m, _, err := q.StoredMeta(ctx, root.Sibling(n))
		waiting.Add(m.Length())
		return err
	})
	if waiting.Load() >= limit {
		return apierr.QueueFull(root.Queue, limit)
	}
	return err
}

// LastTask returns the last task of a schedule, or the one into which that was merged, and whether it is still waiting
// or running.
func (q *Queues) LastTask(ctx context.Context, root routing.Partition, c *rows.Schedule) (id routing.TaskID, unfinished bool, err error) {
	resp, err := q.GetTask(ctx, &v1.GetTaskRequest{Namespace: root.Namespace, Queue: root.Queue, Id: c.LastTask.String(), Key: c.LastKey})
	if reason.Of(err) == reason.TaskNotFound {
		return c.LastTask, c.Pending, nil // It has yet to arrive, or it ended so long ago that its id is forgotten.
	} else if err != nil {
		return c.LastTask, false, err
	}
	switch resp.GetTask().GetState() {
	case v1.TaskState_TASK_STATE_DELAYED, v1.TaskState_TASK_STATE_HELD, v1.TaskState_TASK_STATE_READY,
		v1.TaskState_TASK_STATE_LEASED, v1.TaskState_TASK_STATE_RETRYING:
		unfinished = true
	}
	id, err = apierr.ParseUUID(resp.GetTask().GetId())
	return id, unfinished, err
}

// GetSchedule returns a schedule; see ScheduleService.
func (q *Queues) GetSchedule(ctx context.Context, req *v1.GetScheduleRequest) (*v1.GetScheduleResponse, error) {
	root := routing.Root(req.GetNamespace(), req.GetQueue())
	c, err := q.getSchedule(ctx, root, req.GetName())
	if err != nil {
		return nil, err
	}
	return &v1.GetScheduleResponse{Schedule: schedules.Describe(c, root, int(req.GetNextFires()))}, nil
}

func (q *Queues) getSchedule(ctx context.Context, root routing.Partition, name string) (*rows.Schedule, error) {
	found, err := q.readSchedules(ctx, root, name, 1, 0)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 || found[0].Name != name {
		_, err := q.GetRow(ctx, root.Namespace, root.Queue)
		return nil, cmp.Or(err, apierr.ScheduleNotFound(root.Queue, name))
	}
	return found[0], nil
}

func (q *Queues) readSchedules(ctx context.Context, root routing.Partition, from string, limit, size int) ([]*rows.Schedule, error) {
	return views.Stored(ctx, q, root, func(v *storage.View, uid uint64) ([]*rows.Schedule, error) {
		return rows.ReadSchedules(v, uid, from, limit, size)
	})
}

func (q *Queues) countSchedules(ctx context.Context, root routing.Partition) (int64, error) {
	return views.Stored(ctx, q, root, func(v *storage.View, uid uint64) (int64, error) { return rows.CountSchedules(v, uid) })
}

// pageQueues bounds the queues that one page of schedules covers, because each of them costs a read.
const pageQueues = 1000

// ListSchedules lists the schedules of a queue or a namespace; see ScheduleService.
func (q *Queues) ListSchedules(ctx context.Context, req *v1.ListSchedulesRequest) (*v1.ListSchedulesResponse, error) {
	list := "schedules of " + req.GetNamespace() + "/" + req.GetQueue()
	at, err := readPageToken(req.GetPageToken(), list)
	if err != nil {
		return nil, err
	}
	firstQueue, firstName, _ := strings.Cut(string(at), "\x00")
	names := []string{req.GetQueue()}
	if req.GetQueue() == "" {
		names, err = q.visibleQueues(ctx, access.Read, req.GetNamespace(), firstQueue, pageQueues+1)
	} else {
		_, err = q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	}
	if err != nil {
		return nil, err
	}
	resp := &v1.ListSchedulesResponse{}
	room, size := int(req.GetPageSize()), api.PageBytes
	for i, queue := range names {
		if i == pageQueues {
			resp.NextPageToken = pageToken(list, []byte(queue))
			break
		}
		if queue != firstQueue {
			firstName = ""
		}
		root := routing.Root(req.GetNamespace(), queue)
		found, err := q.readSchedules(ctx, root, firstName, room, size)
		if err != nil {
			return nil, err
		}
		for _, c := range found {
			resp.Schedules = append(resp.Schedules, schedules.Describe(c, root, 1))
			if room, size = room-1, size-len(c.Spec); room <= 0 || size <= 0 {
				// With a NUL appended, the name sorts right after this one.
				resp.NextPageToken = pageToken(list, []byte(queue+"\x00"+c.Name+"\x00"))
				return resp, nil
			}
		}
	}
	return resp, nil
}

// visibleQueues returns the names of up to limit queues on which the caller has a right, beginning at from.
func (q *Queues) visibleQueues(ctx context.Context, right access.Right, namespace, from string, limit int) ([]string, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	viewer := access.Viewer(ctx)
	names, err := views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (names []string, err error) {
		err = v.Scan(rows.SpaceQueues, queueKey(namespace, from), append([]byte(namespace), 1), false, func(key, _ []byte) bool {
			if name := string(key[len(namespace)+1:]); viewer.May(right, namespace, name) {
				names = append(names, name)
			}
			return len(names) < limit
		})
		return names, err
	})
	return names, q.StoreError(err)
}

// MostSchedules returns the number of schedules of the queue that has the most. It reads a row for each, so it is not a
// part of Usage, which is counted all the time.
func (q *Queues) MostSchedules(ctx context.Context, namespace string) (most int64, err error) {
	names, err := q.visibleQueues(ctx, access.Read, namespace, "", math.MaxInt)
	for _, queue := range names {
		n, err := q.countSchedules(ctx, routing.Root(namespace, queue))
		if err != nil {
			return 0, err
		}
		most = max(most, n)
	}
	return most, err
}

// checkNoSchedules protects a queue that looks unused only because it is between two fires.
func (q *Queues) checkNoSchedules(ctx context.Context, root routing.Partition) error {
	n, err := q.countSchedules(ctx, root)
	if err != nil || n == 0 {
		return err
	}
	return reason.New(codes.FailedPrecondition, reason.QueueNotEmpty, map[string]string{"queue": root.Queue},
		"queue %q still has schedules; delete them first, or delete the queue with force", root.Queue)
}
