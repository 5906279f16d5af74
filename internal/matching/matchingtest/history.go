package matchingtest

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (f *Fixture) CompleteWith(l *v1.LeasedTask, result string) {
	f.Helper()
	resp, err := f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", AcceptExpired: true,
		LeaseTokens: [][]byte{l.GetLeaseToken()}, Results: []*v1.Value{{Payload: []byte(result)}}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

// RequireNothingKept fails if the root of "q" has a row of a completed task or a checkpoint, or counts bytes.
func (f *Fixture) RequireNothingKept() {
	f.Helper()
	root := routing.Root("default", "q")
	_, err := views.Stored(f.Ctx, f.Queues, root, func(v *storage.View, uid uint64) (any, error) {
		m, err := views.Meta(v, root)
		if err == nil && (m.Bytes != 0 || m.Kept != rows.KeptCounts{}) {
			err = fmt.Errorf("%d bytes and %+v are counted", m.Bytes, m.Kept)
		}
		for _, space := range []storage.Space{rows.SpaceKept, rows.SpaceKeptBodies, rows.SpaceBodies, rows.SpaceResults, rows.SpaceKeptDue, rows.SpaceReaders, rows.SpaceCheckpoints, rows.SpaceJournals, rows.SpaceAttempts} {
			require.NoError(f, v.Scan(space, rows.UIDEnd(uid-1), rows.UIDEnd(uid), false, func(_, _ []byte) bool {
				err = fmt.Errorf("space %#x has a row", space)
				return false
			}))
		}
		return nil, err
	})
	require.NoError(f, err)
}

// AwaitLater starts a wait, and returns a function that waits for its answer and for the time that it took.
func (f *Fixture) AwaitLater(req *v1.AwaitTasksRequest, tasks ...*v1.TaskSpec) func() ([]*v1.AwaitTasksResponse_Result, time.Duration) {
	req.Namespace, req.Queue, req.Wait = "default", "q", durationpb.New(time.Minute)
	for _, s := range tasks {
		req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: s.GetId()})
	}
	var resp *v1.AwaitTasksResponse
	var err error
	began, ended := time.Now(), make(chan time.Time, 1)
	go func() { resp, err = f.AwaitTasks(f.Ctx, req); ended <- time.Now() }()
	return func() ([]*v1.AwaitTasksResponse_Result, time.Duration) {
		at := <-ended
		require.NoError(f, err)
		return resp.GetResults(), at.Sub(began).Round(time.Second)
	}
}

// Matches lists the tasks of "q" that match a filter.
func (f *Fixture) Matches(filter *v1.TaskFilter) []*v1.Task {
	f.Helper()
	list, err := f.ListTasks(f.Ctx, &v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 10, ScanLimit: 100, Filter: filter})
	require.NoError(f, err)
	return list.GetTasks()
}

const KeptFor = 3 * time.Hour

func Keeping(partitions int32) *v1.QueueConfig {
	return &v1.QueueConfig{Partitions: partitions, KeepCompleted: durationpb.New(KeptFor)}
}

// RequireStates checks what GetTask and AwaitTasks say about tasks of "q".
func (f *Fixture) RequireStates(tasks []*v1.TaskSpec, state v1.TaskState, result string) {
	f.Helper()
	results, _ := f.AwaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)()
	for i, s := range tasks {
		for _, task := range []*v1.Task{f.Get("q", s.GetId()), results[i].GetTask()} {
			require.Equal(f, []any{state, result}, []any{task.GetState(), string(task.GetResult().GetPayload())})
		}
	}
}
