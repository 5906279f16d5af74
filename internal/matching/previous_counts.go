package matching

import (
	"context"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A task that is added again is recognised by the partition that has its id. When the
// number of partitions has changed meanwhile, the repeat goes to another partition; so for
// as long as ids are remembered, a partition looks for an id also where it would have gone
// before the change. Ids that carry their time (UUID version 7) and were made after the
// change need no look, so it costs nothing a minute later.
//
// With a backlog cap, tasks go where there is room, which changes all the time. There, all
// partitions are looked at for an id that is not quite new.

const (
	// clockSkew is by how much the clocks of producers may be wrong: an id made so long
	// after a change of partitions cannot be one from before.
	clockSkew = time.Minute
	// newID is the age up to which an id is taken for one that was not added before, in
	// queues with a backlog cap.
	newID = 5 * time.Second
)

// A partition that is not polled any more leaves its ids behind for as long as they may be
// needed: a repeated add that comes to another partition is looked for there.

// dropLeft deletes what is left of partitions that are not polled any more, once nobody can
// need it.
func (e *Engine) dropLeft(ctx context.Context, home routing.Partition, now int64) {
	row, err := e.GetRow(ctx, home.Namespace, home.Queue)
	if err != nil || row.GetLeftPartitions() == 0 {
		return
	}
	for n := queues.CountsOf(row).GetRead(); n < row.GetLeftPartitions(); n++ {
		m, ok, err := e.StoredMeta(ctx, home.Sibling(n))
		if err != nil || ok && m.Young(now) {
			return
		}
		if ok {
			if tasks, err := e.Queues.DropPartition(ctx, home.Sibling(n), false); err != nil || tasks > 0 {
				return
			}
		}
	}
	_, err = e.ChangeRow(ctx, home.Namespace, home.Queue, func(now *v1.StoredQueue) error {
		if now.GetLeftPartitions() == row.GetLeftPartitions() && now.GetReadPartitions() == row.GetReadPartitions() { // else it was changed meanwhile
			now.LeftPartitions = 0
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		e.log.Warn("cannot clear the previous partition counts of a queue", "queue", home.String(), "err", err)
	}
}

// previousCounts are numbers of partitions that were, for the owner of one that is.
type previousCounts []struct {
	write int32
	until int64
}

func pastOf(q *v1.StoredQueue) *previousCounts {
	if len(q.GetPastPartitions()) == 0 {
		return nil
	}
	past := make(previousCounts, 0, len(q.GetPastPartitions()))
	for _, p := range q.GetPastPartitions() {
		if n := p.GetWritePartitions(); n > 0 && n <= routing.MaxPartitions {
			past = append(past, struct {
				write int32
				until int64
			}{n, p.GetUntil().AsTime().UnixNano()})
		}
	}
	return &past
}

// idTime is when an id of version 7 was made, in unix nanoseconds; false for other ids.
func idTime(id routing.TaskID) (int64, bool) {
	if id[6]>>4 != 7 {
		return 0, false
	}
	var ms int64
	for _, b := range id[:6] {
		ms = ms<<8 | int64(b)
	}
	return ms * int64(time.Millisecond), true
}

// elsewhere returns the partitions, other than the owner's, that may have taken an id
// before.
func (o *runner) elsewhere(id routing.TaskID, now int64, into []int32) []int32 {
	into = into[:0]
	at, timed := idTime(id)
	if c := o.partitionCounts(); c.GetBacklogCap() > 0 && c.GetRead() > 1 && (!timed || at < now-int64(newID)) {
		for n := range c.GetRead() {
			if n != o.id.Number {
				into = append(into, n)
			}
		}
		return into
	}
	past := o.previous.Load()
	if past == nil {
		return into
	}
	for _, p := range *past {
		if now-p.until >= rows.DedupWindow || timed && at > p.until+int64(clockSkew) {
			continue
		}
		if n := queues.WritePartition(id, p.write); n != o.id.Number && !slices.Contains(into, n) {
			into = append(into, n)
		}
	}
	return into
}

// addedElsewhere returns results for the items of an add that another partition knows, nil for none.
func (e *Engine) addedElsewhere(ctx context.Context, o *runner, h *v1.PartitionHeader, items []partition.AddItem) (known []*v1.AddTasksResponse_Result, err error) {
	if h.GetCounts().GetVersion() > o.partitionCounts().GetVersion() && o.id.Sticky == "" {
		e.lookUpCounts(ctx, o, h.GetCounts()) // the client has heard of a change first
	}
	if o.previous.Load() == nil && o.partitionCounts().GetBacklogCap() <= 0 {
		return nil, nil
	}
	now := e.early()
	by := map[int32][]int{}
	var room [16]int32
	for i := range items {
		for _, n := range o.elsewhere(items[i].ID, now, room[:0]) {
			by[n] = append(by[n], i)
		}
	}
	for n, places := range by {
		id := o.id.Sibling(n)
		there, err := queues.ViewRows(ctx, e.router, e.BucketOf(id), router.CallMR, func(v *storage.View) (there []int, err error) {
			m, err := queues.ViewMeta(v, id)
			if err != nil || m == nil {
				return nil, err
			}
			for _, i := range places {
				ok, err := storedID(v, m.UID, items[i].ID, now)
				if err != nil {
					return nil, err
				}
				if ok {
					there = append(there, i)
				}
			}
			return there, nil
		})
		if err != nil {
			return nil, e.StoreError(err)
		}
		for _, i := range there {
			if known == nil {
				known = make([]*v1.AddTasksResponse_Result, len(items))
			}
			known[i] = &v1.AddTasksResponse_Result{Id: items[i].ID.String(), AlreadyAdded: true}
		}
	}
	return known, nil
}

// addRest adds the tasks that have no result yet.
func (e *Engine) addRest(ctx context.Context, preq *v1.PartitionAddTasksRequest, results []*v1.AddTasksResponse_Result) (*v1.PartitionAddTasksResponse, error) {
	req := preq.GetRequest()
	rest := &v1.AddTasksRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue()}
	var places []int
	for i, t := range req.GetTasks() {
		if results[i] != nil {
			continue
		}
		rest.Tasks, places = append(rest.Tasks, t), append(places, i)
	}
	resp := &v1.PartitionAddTasksResponse{}
	if len(places) > 0 {
		var err error
		if resp, err = e.PartitionAddTasks(ctx, &v1.PartitionAddTasksRequest{Header: preq.GetHeader(), Request: rest}); err != nil {
			return nil, err
		}
	}
	for k, i := range places {
		results[i] = resp.GetResponse().GetResults()[k]
	}
	resp.Response = &v1.AddTasksResponse{Results: results}
	return resp, nil
}

// storedID says whether a partition has or had a task so that another with its id is the
// same.
func storedID(v rows.View, uid uint64, id routing.TaskID, now int64) (bool, error) {
	value, ok, err := v.Get(rows.SpaceIDs, rows.AppendIDKey(nil, uid, id))
	if err != nil || !ok {
		return false, err
	}
	var row rows.IDRow
	if err := row.Decode(value); err != nil {
		return false, err
	}
	return rows.IDKnown(v, uid, row, now)
}
