package matching

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

var errNoRoomForCheckpoint = reason.New(codes.ResourceExhausted, reason.Overloaded, nil,
	"%d tasks in this partition of the queue have checkpoints, which is the limit; remove dead tasks, or add partitions", partition.MaxCheckpoints)

func (e *Engine) PartitionReportProgress(ctx context.Context, preq *v1.PartitionReportProgressRequest) (*v1.PartitionReportProgressResponse, error) {
	req := preq.GetRequest()
	reports := req.GetReports()
	c := &partition.Settle{Kind: partition.SettleReport}
	c.Make(len(reports))
	for i, r := range reports {
		c.Items[i].Progress, c.Items[i].Value = convert.Progress(r.GetProgress()), convert.Value(r.GetCheckpoint())
	}
	errs, err := e.end(ctx, preq.GetHeader(), req.GetNamespace(), req.GetQueue(), c, func(i int) []byte { return reports[i].GetLeaseToken() })
	if err != nil {
		return nil, err
	}
	results := itemResults(len(reports), errs)
	for i := range c.Items {
		if c.Items[i].Refused {
			results[i] = &v1.ItemResult{Error: reason.Item(errNoRoomForCheckpoint)}
		}
	}
	return &v1.PartitionReportProgressResponse{Response: &v1.ReportProgressResponse{Results: results}}, nil
}

// addProgress gives each of the tasks the progress of the one that was found in its place. There is none if the partition
// has left memory meanwhile.
func addProgress(ctx context.Context, p background.Partition, found []*rows.Found, tasks []*v1.Task) {
	ask := &partition.DescribeProgress{Tasks: found}
	if slices.ContainsFunc(found, func(f *rows.Found) bool { return f.State == rows.StoredLeased }) && p.Do(ctx, ask) == nil {
		for i, progress := range ask.Progress {
			tasks[i].Progress = cmp.Or(convert.ProgressProto(progress), tasks[i].Progress)
		}
	}
}

// addCheckpoints gives the tasks of a poll their checkpoints. Their leases are durable, so no earlier attempt can change these.
func (e *Engine) addCheckpoints(ctx context.Context, p background.Partition, poll *partition.Poll, tasks []*v1.LeasedTask) error {
	var with []int
	for i := range poll.Granted {
		if poll.Granted[i].HasCheckpoint {
			with = append(with, i)
		}
	}
	if with == nil {
		return nil
	}
	return e.readCheckpoints(ctx, p, poll, tasks, with)
}

func (e *Engine) readCheckpoints(ctx context.Context, p background.Partition, poll *partition.Poll, tasks []*v1.LeasedTask, with []int) error {
	return e.StoreError(p.View(ctx, func(stored *storage.View) error {
		v := rows.ReadAhead(stored, len(with), func(v rows.View, k int) { _, _ = rows.GetCheckpoint(v, p.UID(), poll.Granted[with[k]].Seq) })
		for _, i := range with {
			checkpoint, err := rows.GetCheckpoint(v, p.UID(), poll.Granted[i].Seq)
			if err != nil {
				return err
			}
			tasks[i].Checkpoint = convert.ValueProto(checkpoint)
		}
		return nil
	}))
}
