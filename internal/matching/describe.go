package matching

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// DescribePartition implements v1.MatchingServiceServer.
func (e *Engine) DescribePartition(ctx context.Context, req *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	id := routing.Partition{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Number: req.GetPartition(), Sticky: req.GetStickyWorker()}
	if err := checkNumber(id.Number); err != nil {
		return nil, err
	}
	var d *partition.Describe
	var o *runner
	describe := func(to *runner, use bool) error {
		partitions := max(1, int(to.partitionCounts().GetRead()))
		o, d = to, &partition.Describe{MaxPollers: max(1, api.DescribedPollers/partitions), ListSilent: req.GetWithSilentLeases()}
		if req.GetWithWorkers() {
			// A load takes about as much memory as its poller.
			d.Loads, d.MaxPollers = true, max(1, d.MaxPollers/2)
		}
		if req.GetWithActivity() {
			d.MaxPollers, d.Workers = 1, &partition.Workers{}
		}
		expect(d)
		if err := o.submit(d, use); err != nil {
			return err
		}
		select {
		case <-answerOf(d):
		case <-ctx.Done():
			return ctx.Err()
		}
		if d.Err != nil {
			return d.Err
		}
		return e.confirm(ctx, o)
	}
	if req.GetOnlyIfLoaded() || e.away(id) != nil {
		to := e.present(id)
		if to == nil {
			return e.describeStored(ctx, id)
		}
		if err := describe(to, false); err == errUnloaded || reason.Of(err) == reason.Overloaded {
			return e.describeStored(ctx, id)
		} else if err != nil {
			return nil, err
		}
	} else if err := e.retryUnloaded(ctx, id, false, func(to *runner) error { return describe(to, true) }); err != nil {
		return nil, err
	}
	resp := &v1.DescribePartitionResponse{Loaded: true, Counts: o.partitionCounts(), SilentLeases: d.SilentLeases}
	d.TrimKinds(api.DescribedKindBytes / max(1, int(o.partitionCounts().GetRead())))
	resp.Partition, resp.Stats, resp.Pollers = describeProto(d, id)
	resp.Partition.Failure, _ = e.panics.of(id, e.monotonic())
	resp.DeadLetters, resp.Worked = d.Use.Letters, d.Use.Worked
	if d.Workers != nil {
		resp.ReviveRate = d.Rates[partition.StatRedriven] + d.Rates[partition.StatBroughtForward]
		if resp.Movers = o.inbox.movers(e.monotonic()); d.Rates[partition.StatMoved] > 0 {
			resp.Movers = append(resp.Movers, id.Queue)
		}
		resp.Activity, resp.LeaseExpiryRate = workersProto(*d.Workers), d.Rates[partition.StatLeaseExpired]
		// This is no report, so the adds are free to be those of the last 30 s without bursts.
		resp.Activity.Added, resp.ReleaseRate = d.SteadyAdds, d.Rates[partition.StatSnoozed]+d.Rates[partition.StatReleased]
	}
	if d.Sending {
		// A store that fails is when the rest of the description is needed most.
		resp.Outgoing, _ = viewStored(ctx, e, id, func(v *storage.View, uid uint64) (int64, error) {
			return rows.CountMoving(v, uid, api.CountedOutgoing)
		})
	}
	if s := o.scaler.Load(); s != nil {
		resp.Scaling = s.status.Load()
	}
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
	}
	now := e.now()
	found, err := queues.ViewRows(ctx, e.router, e.BucketOf(id), router.CallMR, func(v *storage.View) (s stored, err error) {
		m, err := queues.ViewMeta(v, id)
		if err != nil || m == nil {
			return s, err
		}
		s.rangeID, s.use = m.RangeID, m.Use(now)
		if s.outgoing, err = rows.CountMoving(v, m.UID, api.CountedOutgoing); err != nil {
			return s, err
		}
		s.Tally, err = rows.TallyTasks(v, m, now)
		return s, err
	})
	if err != nil {
		return nil, e.StoreError(err)
	}
	if found.Overdue && id.Sticky == "" && e.away(id) == nil && !e.router.NoRoom(e.BucketOf(id)) {
		ctx, cancel := context.WithTimeout(ctx, expiryWait)
		defer cancel()
		if resp, err := e.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: id.Namespace, Queue: id.Queue, Partition: id.Number}); err == nil {
			return resp, nil
		}
	}
	c := partition.StateCounts{Ready: found.Ready, Delayed: found.Delayed, Retrying: found.Retrying, Leased: found.Leased, Dead: found.Dead, Held: found.Held}
	stats := &v1.QueueStats{}
	if found.Oldest != 0 {
		stats.BacklogAge = durationpb.New(max(0, timeSince(now, found.Oldest)))
	}
	failure, _ := e.panics.of(id, e.monotonic())
	return &v1.DescribePartitionResponse{
		DeadLetters: found.use.Letters, Worked: found.use.Worked,
		Partition: &v1.PartitionDescription{Partition: id.Number, Counts: stateCountsProto(c), RangeId: int64(found.rangeID), Failure: failure}, Stats: stats,
		Outgoing: found.outgoing,
	}, nil
}
