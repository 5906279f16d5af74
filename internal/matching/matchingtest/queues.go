package matchingtest

import (
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
)

// MakeQueue creates a queue with so many partitions.
func (f *Fixture) MakeQueue(name string, partitions int) {
	f.Helper()
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: name, Config: &v1.QueueConfig{Partitions: int32(partitions)}})
	require.NoError(f, err)
}

func (f *Fixture) Update(queue string, c *v1.QueueConfig, paths ...string) {
	f.Helper()
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue, Config: c, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths}})
	require.NoError(f, err)
}

func (f *Fixture) Describe(queue string) *v1.DescribeQueueResponse {
	f.Helper()
	resp, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	return resp
}

// DescribeIfThere is describe for a queue that may not exist yet.
func (f *Fixture) DescribeIfThere(queue string) *v1.DescribeQueueResponse {
	resp, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: queue})
	if err != nil {
		return &v1.DescribeQueueResponse{Partitions: []*v1.PartitionDescription{{}}}
	}
	return resp
}

func (f *Fixture) SetPartitionCount(queue string, n int32) {
	f.Helper()
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue,
		Config: &v1.QueueConfig{Partitions: n}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}}})
	require.NoError(f, err)
}

// AddAgain adds tasks again, each in a call of its own and all in one, and says how many
// were not recognised.
func (f *Fixture) AddAgain(queue string, tasks []*v1.TaskSpec) (missed int) {
	f.Helper()
	for _, t := range tasks[:len(tasks)/2] {
		if !f.Add(queue, t)[0].GetAlreadyAdded() {
			missed++
		}
	}
	for i, r := range f.Add(queue, append(tasks, Spec("new"))...) {
		if r.GetAlreadyAdded() != (i < len(tasks)) {
			missed++
		}
	}
	return missed
}

func (f *Fixture) CreateWith(queue string, c *v1.QueueConfig) {
	f.Helper()
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: queue, Config: c})
	require.NoError(f, err)
}

func (f *Fixture) QueueRow(queue string) *v1.StoredQueue {
	f.Helper()
	row, err := f.GetRow(f.Ctx, "default", queue)
	require.NoError(f, err)
	return row
}

func QuickScaling(o *matching.Options) {
	o.Scaling = autoscale.Scaling{Interval: 50 * time.Millisecond, DrainBuffer: 20 * time.Millisecond, Cooldown: 10 * time.Millisecond}
}

// SetScaling changes a queue's settings of scaling.
func (f *Fixture) SetScaling(queue string, s *v1.QueueScaling) {
	f.Helper()
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: queue,
		Config: &v1.QueueConfig{Scaling: s}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"scaling"}}})
	require.NoError(f, err)
}

// HasPartitions says whether a queue has so many, managed or not.
func (f *Fixture) HasPartitions(queue string, n int32, managed bool) bool {
	f.Helper()
	f.Describe(queue) // loads the root
	q, err := f.GetRow(f.Ctx, "default", queue)
	require.NoError(f, err)
	return q.GetReadPartitions() == n && q.GetWritePartitions() == n && (len(q.GetScalingState()) > 0) == managed
}

func (f *Fixture) Purge(queue string) {
	f.Helper()
	_, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: queue, IncludeDead: true})
	require.NoError(f, err)
}

func (f *Fixture) AddSticky(queue, worker string, tasks ...*v1.TaskSpec) error {
	_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: queue, StickyWorker: worker, Tasks: tasks})
	return err
}

func StickyPoll(queue, worker string, wait time.Duration) *v1.PollTasksRequest {
	req := PollRequest(queue, 10, wait)
	req.StickyWorker = worker
	return req
}
