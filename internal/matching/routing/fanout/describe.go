package fanout

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// describePartitions asks all partitions of a queue how they are; those that are not
// in memory are read from the store. The root is loaded.
func (q *Queues) describePartitions(ctx context.Context, row *v1.StoredQueue, req *v1.DescribeQueueRequest) ([]*v1.DescribePartitionResponse, error) {
	all := make([]*v1.DescribePartitionResponse, queuerow.CountsOf(row).GetRead())
	err := q.each(ctx, int32(len(all)), func(ctx context.Context, n int32) (err error) {
		if req.GetAllowPartial() {
			all[n], err = q.describeIfUp(ctx, row, n, n == 0, req.GetIncludeWorkers())
		} else {
			all[n], err = q.describePartition(ctx, row, n, n == 0, req.GetIncludeWorkers())
		}
		return err
	})
	return all, err
}

func (q *Queues) describePartition(ctx context.Context, row *v1.StoredQueue, n int32, load, workers bool) (d *v1.DescribePartitionResponse, err error) {
	id := routing.Partition{Namespace: row.GetNamespace(), Queue: row.GetName(), Number: n}
	req := &v1.DescribePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: n, OnlyIfLoaded: !load, WithWorkers: workers}
	err = q.callOwner(ctx, id, func(peer v1.MatchingServiceServer) (err error) {
		d, err = peer.DescribePartition(ctx, req)
		return err
	})
	return d, err
}

// countTasks returns the counts of each queue. It asks askAtOnce partitions at a time over all queues, and keeps only the sums.
func (q *Queues) countTasks(ctx context.Context, queues ...*v1.StoredQueue) ([]*v1.ListQueuesResponse_Entry, error) {
	sums, ends := make([]*v1.ListQueuesResponse_Entry, len(queues)), make([]int32, len(queues))
	var total int32
	for i, row := range queues {
		total += queuerow.CountsOf(row).GetRead()
		sums[i], ends[i] = &v1.ListQueuesResponse_Entry{Counts: &v1.QueueCounts{}}, total
	}
	var mu sync.Mutex
	return sums, q.each(ctx, total, func(ctx context.Context, n int32) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		i, _ := slices.BinarySearch(ends, n+1)
		d, err := q.describePartition(ctx, queues[i], ends[i]-1-n, false, false)
		mu.Lock()
		defer mu.Unlock()
		addCounts(sums[i].Counts, d)
		sums[i].Outgoing += d.GetOutgoing()
		return err
	})
}

// DescribeQueue tells a queue's condition; see QueueService.
func (q *Queues) DescribeQueue(ctx context.Context, req *v1.DescribeQueueRequest) (*v1.DescribeQueueResponse, error) {
	row, err := q.GetRow(ctx, req.GetNamespace(), req.GetQueue())
	if req.GetAllowPartial() && isOutage(err) {
		return q.describeWithoutRow(ctx, req, err)
	} else if err != nil {
		return nil, err
	}
	all, err := q.describePartitions(ctx, row, req)
	if err != nil {
		return nil, err
	}
	resp := q.sumUp(ctx, row, all)
	resp.Settings = inForce(resp.GetQueue().GetConfig())
	if d := q.keepCompletedOf(resp.Settings); d > 0 {
		resp.Settings.KeepCompleted = durationpb.New(d)
		// A result stays as long as its task, unless the queue says otherwise; see rows.ResultFollowsBody.
		if row.GetConfig().GetKeepResult().AsDuration() == 0 && q.level.Level() >= feature.Fifth {
			resp.Settings.KeepResult = durationpb.New(max(d, partition.DefaultSettings().KeepResult))
		}
	}
	// To a partition, the hold of a fairness key is a rate limit of 0.
	if resp.Stats != nil && !hasRateLimit(row.GetConfig()) {
		resp.Stats.RateLimited = false
	}
	resp.Settings.Partitions = resp.GetQueue().GetWritePartitions()
	resp.LastChange = row.GetLastChange()
	var backlogs []routing.Partition
	for _, p := range resp.Partitions {
		if p.GetCounts().GetReady() > 0 {
			backlogs = append(backlogs, routing.Partition{Namespace: row.GetNamespace(), Queue: row.GetName(), Number: p.GetPartition()})
		}
	}
	if req.GetIncludeFairnessKeys() {
		if resp.FairnessKeys, err = q.countFairnessKeys(ctx, backlogs); err != nil {
			return nil, err
		}
	}
	if req.GetIncludeOutgoing() {
		if resp.Outgoing, err = q.outgoing(ctx, row); err != nil && !(req.GetAllowPartial() && isOutage(err)) {
			return nil, err
		}
	}
	return resp, nil
}

// sumUp returns what follows from the descriptions of the partitions.
func (q *Queues) sumUp(ctx context.Context, row *v1.StoredQueue, all []*v1.DescribePartitionResponse) *v1.DescribeQueueResponse {
	resp := &v1.DescribeQueueResponse{Queue: q.public(row), Counts: mergeCounts(all), Stats: mergeStats(all), Pollers: mergePollers(all),
		Priorities: mergePriorities(all), Scaling: all[0].GetScaling()}
	// Names of nodes belong to the state of the cluster, which not every reader of a queue may see.
	names, _ := q.peers.(OwnerNamer)
	for _, d := range all {
		p := d.GetPartition()
		resp.Partitions = append(resp.Partitions, p)
		if p == nil {
			continue
		}
		if n, ok := routing.Parent(p.GetPartition()); ok {
			p.Parent = &n
		}
		if k := p.GetKept(); k != nil {
			resp.Kept = mergeKept(resp.Kept, k)
		}
		if names != nil && access.Viewer(ctx).Has(access.Operate) {
			id := routing.Partition{Namespace: row.GetNamespace(), Queue: row.GetName(), Number: p.GetPartition()}
			p.Node = names.OwnerName(id)
			p.ReplicaSet = q.replicaSetOf(id)
			p.Bucket = new(uint32(q.BucketOf(id)))
		}
	}
	return resp
}

// replicaSetOf returns the name of the replica set that stores a partition, or nil if it is not known.
func (q *Queues) replicaSetOf(id routing.Partition) *string {
	name, err := q.router.Route(q.BucketOf(id))
	if err != nil {
		return nil
	}
	return &name
}

func hasRateLimit(c *v1.QueueConfig) bool {
	limited := func(k *v1.FairnessKey) bool { return k.RateLimit != nil }
	return c != nil && (c.RateLimit != nil || c.KeyRateLimit != nil || slices.ContainsFunc(c.FairnessKeys, limited))
}

// mergeKept adds up two counts, of which a may be nil. The history is complete only as far back as that of every partition.
func mergeKept(a, b *v1.KeptCounts) *v1.KeptCounts {
	shorter := b
	if a.GetCompleteSince().AsTime().After(b.GetCompleteSince().AsTime()) {
		shorter = a
	}
	sum := &v1.KeptCounts{
		Tasks: a.GetTasks() + b.GetTasks(), CompletedBytes: a.GetCompletedBytes() + b.GetCompletedBytes(),
		CompleteSince: shorter.CompleteSince, LimitedBy: shorter.LimitedBy,
	}
	if emptied := a.GetEmptied() + b.GetEmptied(); emptied > 0 {
		sum.Emptied = &emptied
	}
	return sum
}

// keepCompletedOf returns for how long a queue keeps its ended tasks.
func (q *Queues) keepCompletedOf(c *v1.QueueConfig) time.Duration {
	if d := c.GetKeepCompleted(); d != nil {
		return d.AsDuration()
	}
	return q.keep
}

// inForce returns a queue's configuration with the defaults filled in.
func inForce(c *v1.QueueConfig) *v1.QueueConfig {
	out := &v1.QueueConfig{}
	if c != nil {
		out = proto.CloneOf(c)
	}
	d := partition.DefaultSettings()
	if out.KeepResult == nil {
		out.KeepResult = durationpb.New(d.KeepResult)
	}
	if out.KeepCompletedBytes == 0 {
		out.KeepCompletedBytes = d.KeepBytes
	}
	if out.LeaseTime == nil {
		out.LeaseTime = durationpb.New(d.LeaseTime)
	}
	if out.MaxAttempts == 0 {
		out.MaxAttempts = d.MaxAttempts
	}
	if out.Retry == nil {
		out.Retry = &v1.RetryPolicy{}
	}
	r := out.Retry
	if r.InitialBackoff == nil {
		r.InitialBackoff = durationpb.New(d.Retry.Initial)
	}
	if r.MaxBackoff == nil {
		r.MaxBackoff = durationpb.New(d.Retry.Max)
	}
	if r.Multiplier == 0 {
		r.Multiplier = d.Retry.Multiplier
	}
	if r.Jitter == nil {
		r.Jitter = &d.Retry.Jitter
	}
	if r.NoBackoff {
		out.Retry = &v1.RetryPolicy{NoBackoff: true}
	}
	if s := out.Scaling; s != nil {
		all := queuerow.ScalingSettings(&v1.StoredQueue{Config: c}, 1).WithDefaults()
		s.MinPartitions, s.MaxPartitions, s.BacklogReset = all.Min, all.Max, all.BacklogReset
	}
	return out
}

func mergeCounts(all []*v1.DescribePartitionResponse) *v1.QueueCounts {
	sum := &v1.QueueCounts{}
	for _, d := range all {
		addCounts(sum, d)
	}
	return sum
}

func addCounts(sum *v1.QueueCounts, d *v1.DescribePartitionResponse) {
	c := d.GetPartition().GetCounts()
	sum.Ready += c.GetReady()
	sum.Delayed += c.GetDelayed()
	sum.Retrying += c.GetRetrying()
	sum.Held += c.GetHeld()
	sum.Dependents += c.GetDependents()
	sum.Leased += c.GetLeased()
	sum.Dead += c.GetDead()
}

// mergeStats makes a queue's statistics of its partitions': sums, the greatest age,
// and the share of sync matches weighted by what was dispatched.
func mergeStats(all []*v1.DescribePartitionResponse) *v1.QueueStats {
	sum := &v1.QueueStats{}
	for _, d := range all {
		s := d.GetStats()
		sum.AddRate += s.GetAddRate()
		sum.DispatchRate += s.GetDispatchRate()
		sum.CompleteRate += s.GetCompleteRate()
		sum.FailRate += s.GetFailRate()
		sum.RecentlyExpired += s.GetRecentlyExpired()
		sum.RateLimited = sum.RateLimited || s.GetRateLimited()
		sum.ConcurrencyLimited = sum.ConcurrencyLimited || s.GetConcurrencyLimited()
		sum.SyncMatchShare += s.GetSyncMatchShare() * s.GetDispatchRate()
		if s.GetBacklogAge().AsDuration() > sum.GetBacklogAge().AsDuration() || sum.BacklogAge == nil {
			sum.BacklogAge = s.GetBacklogAge()
		}
	}
	if sum.DispatchRate > 0 {
		sum.SyncMatchShare = min(sum.SyncMatchShare/sum.DispatchRate, 1)
	}
	return sum
}

// mergePriorities does the same for each priority.
func mergePriorities(all []*v1.DescribePartitionResponse) []*v1.PriorityStats {
	var by [rows.MaxPriority + 1]*v1.PriorityStats
	for _, d := range all {
		for _, s := range d.GetPartition().GetPriorities() {
			if s.GetPriority() < 1 || s.GetPriority() > rows.MaxPriority {
				continue
			}
			sum := by[s.GetPriority()]
			if sum == nil {
				sum = &v1.PriorityStats{Priority: s.GetPriority()}
				by[s.GetPriority()] = sum
			}
			sum.Ready += s.GetReady()
			sum.AddRate += s.GetAddRate()
			sum.DispatchRate += s.GetDispatchRate()
			sum.SyncMatchShare += s.GetSyncMatchShare() * s.GetDispatchRate()
			if s.GetBacklogAge().AsDuration() > sum.GetBacklogAge().AsDuration() {
				sum.BacklogAge = s.GetBacklogAge()
			}
		}
	}
	var out []*v1.PriorityStats
	for _, sum := range by {
		if sum == nil {
			continue
		}
		if sum.DispatchRate > 0 {
			sum.SyncMatchShare = min(sum.SyncMatchShare/sum.DispatchRate, 1)
		}
		out = append(out, sum)
	}
	return out
}

// addLoad adds what a worker does in a further partition to sum, which may be nil.
func addLoad(sum, l *v1.WorkerLoad) *v1.WorkerLoad {
	if sum == nil {
		return proto.CloneOf(l)
	}
	sum.Held += l.GetHeld()
	sum.Free += l.GetFree()
	sum.FinishRate += l.GetFinishRate()
	sum.FailRate += l.GetFailRate()
	sum.LostLeases += l.GetLostLeases()
	sum.Silent += l.GetSilent()
	ages := append(sum.HeldMillis, l.GetHeldMillis()...)
	slices.Sort(ages)
	slices.Reverse(ages)
	sum.HeldMillis = slices.Clone(ages[:min(len(ages), partition.DescribedLeases)])
	return sum
}

// mergePollers makes one entry of each identity.
func mergePollers(all []*v1.DescribePartitionResponse) []*v1.Poller {
	by := map[string]*v1.Poller{}
	for _, d := range all {
		for _, p := range d.GetPollers() {
			m := by[p.GetIdentity()]
			if m == nil {
				by[p.GetIdentity()] = proto.CloneOf(p) // the partition keeps its own
				continue
			}
			m.Waiting += p.GetWaiting()
			m.Load = addLoad(m.Load, p.GetLoad())
			// Not every poll names the kinds, so some partitions may not know them.
			if len(m.Kinds) == 0 {
				m.Kinds = p.GetKinds()
			}
			if p.GetLastPollAt().AsTime().After(m.GetLastPollAt().AsTime()) {
				// A worker that has been started again need not poll all partitions, so its latest poll decides.
				m.WorkerVersion, m.OnlyKinds = p.GetWorkerVersion(), p.GetOnlyKinds()
				if len(p.GetKinds()) > 0 {
					m.Kinds = p.GetKinds()
				}
				if m.LastPollAt = p.GetLastPollAt(); m.Load != nil {
					m.Load.PollsEnded = p.GetLoad().GetPollsEnded()
				}
			}
		}
	}
	out := make([]*v1.Poller, 0, len(by))
	for _, p := range by {
		out = append(out, p)
	}
	slices.SortFunc(out, func(a, b *v1.Poller) int { return strings.Compare(a.GetIdentity(), b.GetIdentity()) })
	return out
}

// outgoing counts the tasks that have left a queue and not yet arrived, by their destination.
func (q *Queues) outgoing(ctx context.Context, row *v1.StoredQueue) (map[string]int64, error) {
	ids, err := q.TaskPartitions(ctx, row)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	sums := map[string]int64{}
	return sums, q.each(ctx, int32(len(ids)), func(ctx context.Context, n int32) error {
		found, err := views.Rows(ctx, q.router, q.BucketOf(ids[n]), router.CallMR, func(v *storage.View) (map[string]int64, error) {
			m, err := views.Meta(v, ids[n])
			if err != nil || m == nil {
				return nil, err
			}
			return rows.MovingTasks(v, m.UID)
		})
		// A damaged partition is when the rest of the description is needed most, and that reports its failure.
		if errors.Is(err, rows.ErrCorrupt) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		for queue, tasks := range found {
			sums[queue] += tasks
		}
		return q.StoreError(err)
	})
}

// No counter is kept for each fairness key, because there can be as many keys as tasks. A count reads the tasks instead.
const (
	// A count stops after so many tasks, different keys, or time. Package method reserves memory for that much.
	fairnessTasks = 20_000
	fairnessKeys  = 2_000
	fairnessTime  = 500 * time.Millisecond
	// A step reads at most so many tasks and bytes.
	fairnessStep      = 500
	fairnessStepBytes = 128 << 10
	listedFairness    = 20
)

// countFairnessKeys counts the ready tasks of some partitions by fairness key. The partitions take turns, and each is
// read from its end: the keys take turns at the front of a backlog, and only those with many tasks reach its end.
func (q *Queues) countFairnessKeys(ctx context.Context, ids []routing.Partition) (*v1.FairnessKeyCounts, error) {
	type turn struct {
		partition routing.Partition
		Scan
	}
	ready := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_READY}}
	step := min(max(fairnessTasks/max(len(ids), 1), 1), fairnessStep)
	var turns []turn
	for _, id := range ids {
		turns = append(turns, turn{id, Scan{Filter: ready, Reverse: true, Tasks: step, Bytes: fairnessStepBytes}})
	}
	counts, byKey := &v1.FairnessKeyCounts{}, map[string]int64{}
	for start := time.Now(); len(turns) > 0; turns = turns[1:] {
		if counts.StoppedEarly = counts.Counted >= fairnessTasks || len(byKey) >= fairnessKeys || time.Since(start) >= fairnessTime; counts.StoppedEarly {
			break
		}
		t, began := turns[0], time.Now()
		page, err := q.ScanPartition(ctx, t.partition, t.Scan)
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			// The key may be a part of the page, all of which it would keep in memory.
			byKey[strings.Clone(page.Tasks[i].Body.FairKey)]++
		}
		counts.Counted += int64(len(page.Tasks))
		if t.From = page.Next; !page.Done {
			turns = append(turns, t)
			pace.Sleep(ctx, min(q.searches.rest(began, time.Now()), fairnessTime-time.Since(start)))
		}
	}
	for key, n := range byKey {
		counts.Top = append(counts.Top, &v1.FairnessKeyCounts_Count{Key: convert.ValidText(key), Ready: n})
	}
	slices.SortFunc(counts.Top, func(a, b *v1.FairnessKeyCounts_Count) int {
		return cmp.Or(cmp.Compare(b.Ready, a.Ready), strings.Compare(a.Key, b.Key))
	})
	counts.Top = slices.Clone(counts.Top[:min(len(counts.Top), listedFairness)])
	return counts, nil
}
