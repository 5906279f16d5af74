package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestCancel_keepsTheSlotUntilTheWorkHasStopped(t *testing.T) {
	limits := map[string]*v1.QueueConfig{
		"key": {KeyConcurrency: proto.Int32(1)}, "group": {Ordered: true}, "queue": {Concurrency: proto.Int32(1)}, "value": {},
	}
	extend := func(f *matchingtest.Fixture, l *v1.LeasedTask) {
		resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: l.GetLeaseToken()}}})
		require.NoError(f, err)
		require.Equal(f, reason.TaskCancelled, resp.GetResults()[0].GetError().GetReason())
	}
	workers := map[string]struct {
		heartbeat int32
		stop      func(*matchingtest.Fixture, *v1.LeasedTask)
		after     time.Duration // the slot is free, to within a second
	}{
		"confirms": {0, func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			require.Equal(f, []string{reason.TaskCancelled}, f.Complete("q", l))
		}, 0},
		"is told": {20, extend, 20 * time.Second},
		"is slow to stop": {20, func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			for range 5 {
				f.RequireNothingStarts()
				extend(f, l)
			}
		}, 20 * time.Second},
		"is told, and has promised nothing": {0, extend, 15 * time.Second},
		"has died":                          {20, func(*matchingtest.Fixture, *v1.LeasedTask) {}, 35 * time.Second},
	}
	for limit, config := range limits {
		for name, worker := range workers {
			t.Run(limit+"/worker "+name, func(t *testing.T) {
				config.Partitions = 1
				matchingtest.WithEnds(t, config, func(f *matchingtest.Fixture) {
					tasks := matchingtest.TasksOfKeys("k", "k")
					if limit == "value" {
						tasks = []*v1.TaskSpec{matchingtest.UniqueSpec("", v1.Unique_MODE_KEEP_FIRST), matchingtest.UniqueSpec("", v1.Unique_MODE_KEEP_FIRST)}
					}
					f.Add("q", tasks[0])
					got, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Second),
						LeaseTime: durationpb.New(time.Hour), HeartbeatSeconds: worker.heartbeat})
					require.NoError(f, err)
					f.Cancel(tasks[0])
					require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(tasks[0]))
					require.Empty(f, f.Repair("q", false).GetFindings())
					f.UnloadAll("q", 1)
					f.Add("q", tasks[1])
					f.RequireNothingStarts()
					if limit != "queue" {
						require.Equal(f, tasks[0].GetId(), f.Get("q", tasks[1].GetId()).GetBlockedBy())
					}

					worker.stop(f, got.GetTasks()[0])
					stopped := time.Now()
					require.Len(f, f.Poll("q", 1, time.Minute, time.Hour), 1)
					require.InDelta(f, worker.after.Seconds(), time.Since(stopped).Seconds(), 1)
				})
			})
		}
	}
}
