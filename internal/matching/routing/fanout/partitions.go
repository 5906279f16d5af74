package fanout

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// What has to ask several partitions.

const (
	// firstPause and lastPause bound the pauses of a call that looks for a
	// partition's owner; the call's deadline bounds it as a whole.
	firstPause = 5 * time.Millisecond
	lastPause  = 250 * time.Millisecond
	// searchTime bounds the search for an owner when the call has no deadline.
	searchTime = 30 * time.Second
	// askAtOnce bounds how many partitions of a queue are asked at a time.
	askAtOnce = 16
)

// callOwner calls fn with the way to a partition's owner, again while the owner is another,
// or is on a node that cannot be reached.
func (q *Queues) callOwner(ctx context.Context, id routing.Partition, fn func(v1.MatchingServiceServer) error) (err error) {
	var unsure error // of a try that may have taken effect
	call := pace.Call{Retrier: q.ownerRetrier}
	defer func() { err = orUnsure(err, unsure); call.End(err) }()
	var giveUp time.Time
	for {
		var peer v1.MatchingServiceServer
		var local bool
		if peer, local, err = q.peers.Owner(id); err == nil {
			if err = q.ask(peer, fn); err == nil {
				return nil
			}
			switch reason.Of(err) {
			case reason.OutcomeUnknown: // repeating is safe: adds have ids, ends have tokens
				unsure = err
			case reason.PartitionMoved:
			case reason.NotReady, reason.ShuttingDown:
				if local {
					return err
				}
			default:
				return err
			}
		} else if isCutOff(err) {
			return err
		}
		// No owner can do anything for a partition whose rows cannot be reached.
		if q.router != nil {
			if lost := q.router.CheckMajority(q.BucketOf(id)); lost != nil {
				return lost
			}
		}
		if giveUp.IsZero() {
			giveUp = time.Now().Add(searchTime)
		} else if time.Now().After(giveUp) {
			return err
		}
		if !call.Again(ctx, err) {
			return err
		}
	}
}

// callRemaining is callOwner for a call that concerns all partitions of a queue. One that was given up
// since the queue's row was read is passed over: that happens only to empty ones.
func (q *Queues) callRemaining(ctx context.Context, id routing.Partition, fn func(v1.MatchingServiceServer) error) error {
	err := q.callOwner(ctx, id, fn)
	if reason.Of(err) == reason.StalePartitionCounts {
		return nil
	}
	return err
}

// unsureError is a refusal that came after a try which may have taken effect.
type unsureError struct {
	error
	unsure error
}

func (e *unsureError) Unwrap() error { return e.error }

// orUnsure replaces an error that promises that nothing was done when an earlier try may have taken
// effect: the caller would do the same again under another id. Outdated counts lead to another
// partition first, so there the news travels along.
func orUnsure(err, unsure error) error {
	if unsure == nil {
		return err
	}
	switch reason.Of(err) {
	case reason.NotReady, reason.ShuttingDown, reason.PartitionMoved, reason.Overloaded, reason.DiskFull:
		return unsure
	case reason.NoMajority, reason.WritesBlocked:
		return reason.Uncertain(err)
	case reason.StalePartitionCounts:
		return &unsureError{err, unsure}
	}
	return err
}

// ask calls fn, which may carry out the call in this process, and makes an error of a panic:
// not every goroutine that comes here has somebody who would catch it.
func (q *Queues) ask(peer v1.MatchingServiceServer, fn func(v1.MatchingServiceServer) error) (err error) {
	defer q.Catch(&err)
	return fn(peer)
}

// each runs fn for each of the partitions 0 to n-1, several at a time, until the
// first error.
func (q *Queues) each(ctx context.Context, n int32, fn func(ctx context.Context, n int32) error) error {
	if n == 1 {
		return fn(ctx, 0)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(askAtOnce)
	for i := range n {
		g.Go(func() error { return q.Guarded(func() error { return fn(ctx, i) }) })
	}
	return g.Wait()
}

// configure tells a queue's partitions in memory that its row has changed. One that
// cannot be told finds out by itself a little later.
func (q *Queues) configure(ctx context.Context, row *v1.StoredQueue) {
	_ = q.each(ctx, queuerow.CountsOf(row).GetRead(), func(ctx context.Context, n int32) error {
		id := routing.Partition{Namespace: row.GetNamespace(), Queue: row.GetName(), Number: n}
		peer, _, err := q.peers.Owner(id)
		if err == nil {
			_, err = peer.ConfigurePartition(ctx, &v1.ConfigurePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n})
		}
		if err != nil {
			q.log.Warn("a partition was not notified of a change to its queue", "partition", id.String(), "err", err)
		}
		return nil // the others are told all the same
	})
}

// LoadPartitions has partitions loaded by their owners. It passes over those that cannot be loaded now.
func (q *Queues) LoadPartitions(ctx context.Context, ids []routing.Partition) {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	_ = q.each(ctx, int32(len(ids)), func(ctx context.Context, i int32) error {
		id := ids[i]
		peer, _, err := q.peers.Owner(id)
		if err == nil {
			_, err = peer.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number})
		}
		if err != nil {
			q.log.Debug("cannot load a partition", "partition", id.String(), "err", err)
		}
		return nil // the others are loaded all the same
	})
}

// PurgeQueue removes waiting tasks that were there when it began; see
// QueueService. It works in chunks: cut short, it has removed a part.
func (q *Queues) PurgeQueue(ctx context.Context, req *v1.PurgeQueueRequest) (*v1.PurgeQueueResponse, error) {
	if req.GetKeepDeadLetters() || req.GetKeepStarted() {
		return q.purgeSome(ctx, req)
	}
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	// Sticky queues are included, because the tasks of a worker that is gone count against the quota for a day.
	root := routing.Root(req.GetNamespace(), req.GetQueue())
	ids, err := q.StickyQueues(ctx, root, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	for n := range queuerow.CountsOf(row).GetRead() {
		ids = append(ids, root.Sibling(n))
	}
	before := q.nextSequences(ctx, ids)
	var started atomic.Int64
	var done progress
	err = q.changeEach(ctx, int32(len(ids)), func(i int32) error {
		id := ids[i]
		return q.callRemaining(ctx, id, func(peer v1.MatchingServiceServer) error {
			part, err := peer.PurgePartition(ctx, &v1.PurgePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number,
				StickyWorker: id.Sticky, IncludeDead: req.GetIncludeDead(), Before: before[i]})
			started.Add(part.GetStarted())
			done.note(part.GetPurged(), err)
			return err
		})
	})
	if err != nil {
		return nil, done.failed("purge", err)
	}
	return &v1.PurgeQueueResponse{Purged: done.tasks.Load(), Started: countOrNil(started.Load())}, nil
}

// nextSequences returns the next sequence number of each partition, or 0 if it cannot be read soon. Without them, the purge of one
// partition could remove the failure handlers that the purge of another has added.
func (q *Queues) nextSequences(ctx context.Context, ids []routing.Partition) []uint64 {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	next := make([]uint64, len(ids))
	_ = q.each(ctx, int32(len(ids)), func(ctx context.Context, i int32) error {
		if m, _, err := q.StoredMeta(ctx, ids[i]); err == nil {
			next[i] = max(m.NextSeq, 1)
		}
		return nil
	})
	return next
}

// ListDeadTasks lists dead tasks, partition by partition, in the order in which
// they were added there; see QueueService. Its page token is the partition's number
// in 4 bytes and the partition's own token.
func (q *Queues) ListDeadTasks(ctx context.Context, req *v1.ListDeadTasksRequest) (*v1.ListDeadTasksResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	n, inner := int32(0), ""
	list := "dead tasks of " + req.GetNamespace() + " " + req.GetQueue()
	if t := req.GetPageToken(); t != "" {
		b, err := readPageToken(t, list)
		if err != nil {
			return nil, err
		}
		if len(b) < 4 || binary.BigEndian.Uint32(b) >= routing.MaxPartitions {
			return nil, errPageToken
		}
		n, inner = int32(binary.BigEndian.Uint32(b)), string(b[4:])
	}
	resp := &v1.ListDeadTasksResponse{}
	last, size := queuerow.CountsOf(row).GetRead()-1, 0
	for ; n <= last; n++ {
		room := int(req.GetPageSize()) - len(resp.GetTasks())
		if room <= 0 || size >= api.PageBytes {
			resp.NextPageToken = deadPageToken(list, n, inner)
			break
		}
		id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: n}
		part := &v1.ListDeadTasksRequest{Namespace: id.Namespace, Queue: id.Queue, PageSize: int32(room), PageToken: inner}
		err := q.callRemaining(ctx, id, func(peer v1.MatchingServiceServer) error {
			got, err := peer.ListPartitionDeadTasks(ctx, &v1.ListPartitionDeadTasksRequest{Partition: n, Request: part})
			convert.FillDeaths(got.GetResponse().GetTasks()...)
			resp.Tasks = append(resp.Tasks, got.GetResponse().GetTasks()...)
			size += proto.Size(got.GetResponse())
			inner = got.GetResponse().GetNextPageToken()
			return err
		})
		if err != nil {
			return nil, err
		}
		if inner != "" {
			resp.NextPageToken = deadPageToken(list, n, inner)
			break
		}
	}
	return resp, nil
}

func deadPageToken(list string, n int32, inner string) string {
	return pageToken(list, append(binary.BigEndian.AppendUint32(nil, uint32(n)), inner...))
}

// DeleteQueue removes a queue with its tasks; see QueueService. The queue is marked
// first, so that no partition comes back while the others are dropped. When it is cut
// short, deleting again finishes the work.
func (q *Queues) DeleteQueue(ctx context.Context, req *v1.DeleteQueueRequest) (*v1.DeleteQueueResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	// This refuses early, before the mark disturbs callers. Each partition checks again when it is dropped.
	if !req.GetForce() && !row.GetDeleting() {
		if err := q.checkNoSchedules(ctx, routing.Root(req.GetNamespace(), req.GetQueue())); err != nil {
			return nil, err
		}
		if err := q.checkNoMoveTo(ctx, row); err != nil {
			return nil, err
		}
		counts, err := q.countTasks(ctx, row)
		if err != nil {
			return nil, err
		}
		c := counts[0].GetCounts()
		if n := c.GetReady() + c.GetDelayed() + c.GetRetrying() + c.GetLeased() + c.GetDead() + c.GetHeld(); n > 0 {
			return nil, queueNotEmpty(req.GetQueue(), n)
		}
	}
	mark := func(on bool) (err error) {
		row, err = q.ChangeRow(ctx, req.GetNamespace(), req.GetQueue(), func(row *v1.StoredQueue) error { row.Deleting = on; return nil })
		return err
	}
	if err := mark(true); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var left int64
	// Partitions from before the queue shrank may still have rows.
	err = q.each(ctx, max(queuerow.CountsOf(row).GetRead(), row.GetLeftPartitions()), func(ctx context.Context, n int32) error {
		tasks, err := q.DropPartition(ctx, routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: n}, req.GetForce())
		mu.Lock()
		left += tasks
		mu.Unlock()
		return err
	})
	if err != nil {
		return nil, err
	}
	sticky, err := q.StickyQueues(ctx, routing.Root(req.GetNamespace(), req.GetQueue()), math.MaxInt64)
	for _, id := range sticky {
		if err == nil && left == 0 {
			left, err = q.DropSticky(ctx, id, req.GetForce())
		}
	}
	if err != nil {
		return nil, err
	}
	if left > 0 { // The counts above had neither of these.
		return nil, cmp.Or(mark(false), error(reason.New(codes.FailedPrecondition, reason.QueueNotEmpty, map[string]string{"queue": req.GetQueue()},
			"queue %q still has %d tasks, which are on their way to another queue or have just been added; "+
				"make room for them there, or delete it with force and lose them", req.GetQueue(), left)))
	}
	if err := q.callQueue(ctx, FnQueueDelete, row); err != nil {
		return nil, err
	}
	q.forgetCounts(req.GetNamespace(), req.GetQueue())
	return &v1.DeleteQueueResponse{}, nil
}

func queueNotEmpty(queue string, tasks int64) error {
	return reason.New(codes.FailedPrecondition, reason.QueueNotEmpty, map[string]string{"queue": queue},
		"queue %q still has %d tasks; purge it first, or delete it with force", queue, tasks)
}

// DropPartition deletes a partition's rows, unless it has tasks and force is not set.
func (q *Queues) DropPartition(ctx context.Context, id routing.Partition, force bool) (tasks int64, err error) {
	return q.drop(ctx, id, &v1.DropPartitionRequest{Force: force})
}

// RetirePartition drops a partition without tasks that its queue needs no more.
func (q *Queues) RetirePartition(ctx context.Context, id routing.Partition) (tasks int64, err error) {
	return q.drop(ctx, id, &v1.DropPartitionRequest{LeaveIds: true})
}

func (q *Queues) drop(ctx context.Context, id routing.Partition, req *v1.DropPartitionRequest) (tasks int64, err error) {
	req.Namespace, req.Queue, req.Partition, req.StickyWorker = id.Namespace, id.Queue, id.Number, id.Sticky
	err = q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
		resp, err := peer.DropPartition(ctx, req)
		tasks = resp.GetTasks()
		return err
	})
	return tasks, err
}

// Shrink drops the partitions that a queue does not add to any more, from the last
// one down to the first that is not empty, and lowers its number of partitions.
func (q *Queues) Shrink(ctx context.Context, id routing.Partition) {
	row, err := q.GetRow(ctx, id.Namespace, id.Queue)
	if err != nil {
		return
	}
	if queuerow.Managed(row) {
		return
	}
	counts := queuerow.CountsOf(row)
	n := counts.GetRead()
	for n > counts.GetWrite() {
		m, ok, err := q.StoredMeta(ctx, id.Sibling(n-1))
		if err != nil || ok && m.Counts.Tasks() > 0 {
			break
		}
		if ok {
			if tasks, err := q.RetirePartition(ctx, id.Sibling(n-1)); err != nil || tasks > 0 {
				break
			}
		}
		n--
	}
	if n == counts.GetRead() {
		return
	}
	_, err = q.ChangeRow(ctx, id.Namespace, id.Queue, func(row *v1.StoredQueue) error {
		if row.GetReadPartitions() == counts.GetRead() && !queuerow.Managed(row) { // else it was changed meanwhile
			queuerow.SetReadPartitions(row, max(n, row.GetWritePartitions()))
		}
		return nil
	})
	if err != nil {
		q.log.Warn("cannot reduce the number of partitions of a queue", "queue", id.String(), "err", err)
	}
}

// EndWorkerPolls ends all polls of a worker in all partitions of a queue, by the counts
// that hold now, and in its sticky queues; see QueueService.
func (q *Queues) EndWorkerPolls(ctx context.Context, req *v1.EndWorkerPollsRequest) (*v1.EndWorkerPollsResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	home := routing.Root(req.GetNamespace(), req.GetQueue())
	ids, err := q.StickyQueues(ctx, home, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	for n := range queuerow.CountsOf(row).GetRead() {
		ids = append(ids, home.Sibling(n))
	}
	var ended atomic.Int32
	err = q.each(ctx, int32(len(ids)), func(ctx context.Context, i int32) error {
		id := ids[i]
		return q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) error {
			resp, err := peer.CancelWorkerPolls(ctx, &v1.CancelWorkerPollsRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number,
				StickyWorker: id.Sticky, Identity: req.GetIdentity()})
			ended.Add(resp.GetCancelled())
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return &v1.EndWorkerPollsResponse{Ended: ended.Load()}, nil
}
