package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestCancel_keepsTheSlotUntilTheWorkHasStopped(t *testing.T) {
	limits := map[string]*v1.QueueConfig{
		"key": {KeyConcurrency: proto.Int32(1)}, "group": {Ordered: true}, "queue": {Concurrency: proto.Int32(1)}, "value": {},
	}
	extend := func(f *fixture, l *v1.LeasedTask) {
		resp, err := f.ExtendLeases(f.ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: l.GetLeaseToken()}}})
		require.NoError(f, err)
		require.Equal(f, reason.TaskCancelled, resp.GetResults()[0].GetError().GetReason())
	}
	workers := map[string]struct {
		heartbeat int32
		stop      func(*fixture, *v1.LeasedTask)
		after     time.Duration // the slot is free, to within a second
	}{
		"confirms": {0, func(f *fixture, l *v1.LeasedTask) {
			require.Equal(f, []string{reason.TaskCancelled}, f.complete("q", l))
		}, 0},
		"is told": {20, extend, 20 * time.Second},
		"is slow to stop": {20, func(f *fixture, l *v1.LeasedTask) {
			for range 5 {
				f.requireNothingStarts()
				extend(f, l)
			}
		}, 20 * time.Second},
		"is told, and has promised nothing": {0, extend, 15 * time.Second},
		"has died":                          {20, func(*fixture, *v1.LeasedTask) {}, 35 * time.Second},
	}
	for limit, config := range limits {
		for name, worker := range workers {
			t.Run(limit+"/worker "+name, func(t *testing.T) {
				config.Partitions = 1
				withEnds(t, config, func(f *fixture) {
					tasks := tasksOfKeys("k", "k")
					if limit == "value" {
						tasks = []*v1.TaskSpec{uniqueSpec("", v1.Unique_MODE_KEEP_FIRST), uniqueSpec("", v1.Unique_MODE_KEEP_FIRST)}
					}
					f.add("q", tasks[0])
					got, err := f.PollTasks(f.ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", MaxTasks: 1, Wait: durationpb.New(time.Second),
						LeaseTime: durationpb.New(time.Hour), HeartbeatSeconds: worker.heartbeat})
					require.NoError(f, err)
					f.cancelTask(tasks[0])
					require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(tasks[0]))
					require.Empty(f, f.repair("q", false).GetFindings())
					f.unloadAll("q", 1)
					f.add("q", tasks[1])
					f.requireNothingStarts()
					if limit != "queue" {
						require.Equal(f, tasks[0].GetId(), f.get("q", tasks[1].GetId()).GetBlockedBy())
					}

					worker.stop(f, got.GetTasks()[0])
					stopped := time.Now()
					require.Len(f, f.poll("q", 1, time.Minute, time.Hour), 1)
					require.InDelta(f, worker.after.Seconds(), time.Since(stopped).Seconds(), 1)
				})
			})
		}
	}
}
