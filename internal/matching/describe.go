package matching

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (e *Engine) DescribePartition(ctx context.Context, req *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	id, err := background.Addressed(req)
	if err != nil {
		return nil, err
	}
	var d *partition.Describe
	var r *runner.Runner
	describe := func(to *runner.Runner, use bool) error {
		partitions := max(1, int(to.Counts().GetRead()))
		r, d = to, &partition.Describe{MaxPollers: max(1, api.DescribedPollers/partitions), ListSilent: req.GetWithSilentLeases()}
		if req.GetWithWorkers() {
			// A load takes about as much memory as its poller.
			d.Loads, d.MaxPollers = true, max(1, d.MaxPollers/2)
		}
		if req.GetWithActivity() {
			d.MaxPollers, d.Workers = 1, &partition.Workers{}
		}
		if err := r.Call(ctx, d, use); err != nil {
			return err
		}
		return r.Confirm(ctx)
	}
	if req.GetOnlyIfLoaded() || e.Suspended(id) != nil {
		to := e.Present(id)
		if to == nil {
			return e.describeStored(ctx, id)
		}
		if err := describe(to, false); err == background.ErrUnloaded || reason.Of(err) == reason.Overloaded {
			return e.describeStored(ctx, id)
		} else if err != nil {
			return nil, err
		}
	} else if err := e.WithRunner(ctx, id, owner.ToUse, func(to *runner.Runner) error { return describe(to, true) }); err != nil {
		return nil, err
	}
	resp := &v1.DescribePartitionResponse{Loaded: true, Counts: r.Counts(), SilentLeases: d.SilentLeases}
	d.TrimKinds(api.DescribedKindBytes / max(1, int(r.Counts().GetRead())))
	resp.Partition, resp.Stats, resp.Pollers = describeProto(d, id)
	resp.Partition.Failure, _ = e.Panics.Of(id, e.Monotonic())
	resp.DeadLetters, resp.Worked = d.Use.Letters, d.Use.Worked
	if d.Workers != nil {
		// An explanation counts each run between two waits as a task.
		resp.Stats.AddRate += d.Rates[partition.StatResumed]
		resp.Stats.CompleteRate += d.Rates[partition.StatSuspended]
		resp.ReviveRate = d.Rates[partition.StatRedriven] + d.Rates[partition.StatBroughtForward]
		if d.Rates[partition.StatMoved] > 0 {
			resp.Movers = []string{id.Queue}
		}
		resp.Activity, resp.LeaseExpiryRate = workersProto(*d.Workers), d.Rates[partition.StatLeaseExpired]
		// This is no report, so the adds are free to be those of the last 30 s without bursts.
		resp.Activity.Added, resp.ReleaseRate = d.SteadyAdds, d.Rates[partition.StatSnoozed]+d.Rates[partition.StatReleased]
	}
	if d.Sending {
		// A store that fails is when the rest of the description is needed most.
		resp.Outgoing, _ = views.Stored(ctx, e.Queues, id, func(v *storage.View, uid uint64) (int64, error) {
			return rows.CountMoving(v, uid, api.CountedOutgoing)
		})
	}
	resp.Scaling = autoscale.Status(r)
	return resp, nil
}

// expiryWait is how long a description waits for a partition to be loaded and to drop its expired tasks.
const expiryWait = 2 * time.Second

// describeStored describes a partition that is not in memory. It is loaded only if the rows do not tell cheaply how many
// tasks have expired or come due. If that fails or takes long, their estimate has to do.
func (e *Engine) describeStored(ctx context.Context, id routing.Partition) (*v1.DescribePartitionResponse, error) {
	type stored struct {
		rows.Tally
		rangeID  uint64
		outgoing int64
		use      rows.Use
		kept     rows.KeptCounts
		trimmed  *rows.Trimmed
	}
	now := e.Now()
	found, err := views.Rows(ctx, e.Router, e.BucketOf(id), router.CallMR, func(v *storage.View) (s stored, err error) {
		m, err := views.Meta(v, id)
		if err != nil || m == nil {
			return s, err
		}
		s.rangeID, s.use, s.kept = m.RangeID, m.Use(now), m.Kept
		s.trimmed = m.Trimmed.At(now)
		if s.outgoing, err = rows.CountMoving(v, m.UID, api.CountedOutgoing); err != nil {
			return s, err
		}
		s.Tally, err = rows.TallyTasks(v, m, now)
		return s, err
	})
	if err != nil {
		return nil, e.StoreError(err)
	}
	if found.Overdue && id.Sticky == "" && e.Suspended(id) == nil && !e.Router.NoRoom(e.BucketOf(id)) {
		ctx, cancel := context.WithTimeout(ctx, expiryWait)
		defer cancel()
		if resp, err := e.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number}); err == nil {
			return resp, nil
		}
	}
	c := partition.StateCounts{Ready: found.Ready, Delayed: found.Delayed, Retrying: found.Retrying, Leased: found.Leased, Dead: found.Dead, Held: found.Held,
		Dependents: found.Dependents}
	stats := &v1.QueueStats{}
	if found.Oldest != 0 {
		stats.BacklogAge = durationpb.New(max(0, time.Duration(now-found.Oldest)))
	}
	failure, _ := e.Panics.Of(id, e.Monotonic())
	return &v1.DescribePartitionResponse{
		DeadLetters: found.use.Letters, Worked: found.use.Worked,
		Partition: &v1.PartitionDescription{Partition: id.Number, Counts: stateCountsProto(c), RangeId: int64(found.rangeID), Failure: failure, Kept: keptProto(found.kept, found.trimmed)},
		Stats:     stats, Outgoing: found.outgoing,
	}, nil
}

// describeProto converts a partition's description.
func describeProto(d *partition.Describe, id routing.Partition) (*v1.PartitionDescription, *v1.QueueStats, []*v1.Poller) {
	p := &v1.PartitionDescription{
		Partition: id.Number, Counts: stateCountsProto(d.Counts), RangeId: int64(d.RangeID), LoadedTasks: int64(d.Loaded), WaitingPolls: int32(d.Waiting),
		Kept: keptProto(d.Kept, d.Trimmed),
	}
	s := &v1.QueueStats{
		AddRate: d.Rates[partition.StatAdded], DispatchRate: d.Rates[partition.StatDispatched], CompleteRate: d.Rates[partition.StatCompleted],
		FailRate: d.Rates[partition.StatFailed], SyncMatchShare: d.SyncRate, RecentlyExpired: d.Expired,
	}
	if d.Oldest != 0 {
		s.BacklogAge = durationpb.New(max(0, time.Duration(d.Now-d.Oldest)))
	}
	for priority := range d.Priorities {
		l := &d.Priorities[priority]
		if *l == (partition.PriorityInfo{}) {
			continue
		}
		ps := &v1.PriorityStats{Priority: int32(priority), Ready: l.Ready, AddRate: l.Rates[partition.StatAdded], DispatchRate: l.Rates[partition.StatDispatched]}
		if l.Oldest != 0 {
			ps.BacklogAge = durationpb.New(max(0, time.Duration(d.Now-l.Oldest)))
		}
		if ps.DispatchRate > 0 {
			ps.SyncMatchShare = min(l.Rates[partition.StatSyncMatched]/ps.DispatchRate, 1)
		}
		p.Priorities = append(p.Priorities, ps)
	}
	s.RateLimited, s.ConcurrencyLimited = d.Limited, d.OutOfSlots
	slices.SortFunc(d.Pollers, func(a, b partition.PollerInfo) int { return strings.Compare(a.Identity, b.Identity) })
	pollers := make([]*v1.Poller, len(d.Pollers))
	for i, p := range d.Pollers {
		pollers[i] = &v1.Poller{Identity: p.Identity, LastPollAt: convert.Timestamp(p.Last), Waiting: int32(p.Waiting), Kinds: p.Kinds, OnlyKinds: p.OnlyKinds, WorkerVersion: p.Version}
		if l := p.Load; l != nil {
			load := &v1.WorkerLoad{Held: int32(l.Held), Free: int32(l.Free), FinishRate: l.FinishRate, FailRate: l.FailRate, LostLeases: int32(l.Lost), PollsEnded: l.Ended, Silent: int32(l.Silent), HeldMillis: make([]int64, len(l.HeldFor))}
			for j, age := range l.HeldFor {
				load.HeldMillis[j] = age.Milliseconds()
			}
			pollers[i].Load = load
		}
	}
	p.Stats, p.Pollers, p.Loaded = s, pollers, true
	return p, s, pollers
}

func stateCountsProto(c partition.StateCounts) *v1.QueueCounts {
	return &v1.QueueCounts{Ready: c.Ready, Delayed: c.Delayed, Retrying: c.Retrying, Leased: c.Leased, Dead: c.Dead, Held: c.Held, Dependents: c.Dependents}
}

var keptLimits = map[rows.TrimCause]v1.KeptCounts_Limit{
	rows.TrimmedBySize:   v1.KeptCounts_LIMIT_KEEP_COMPLETED_BYTES,
	rows.TrimmedForSpace: v1.KeptCounts_LIMIT_DISK_SPACE,
}

func keptProto(k rows.KeptCounts, trimmed *rows.Trimmed) *v1.KeptCounts {
	if k.Tasks == 0 && trimmed == nil {
		return nil
	}
	kept := &v1.KeptCounts{Tasks: k.Tasks, CompletedBytes: k.LimitedBytes()}
	if k.Emptied > 0 {
		kept.Emptied = &k.Emptied
	}
	if trimmed != nil {
		kept.CompleteSince = convert.Timestamp(trimmed.EndedAt)
		kept.LimitedBy = keptLimits[trimmed.Cause].Enum()
	}
	return kept
}
