package server

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestQuotas_coverSchedulesWindowsAndDependencies(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory, c.BucketCount = true, 16 })
	t.Cleanup(func() { require.NoError(t, stop()) })
	conn := connect(t, s)
	tasks, schedules := v1.NewTaskServiceClient(conn), v1.NewScheduleServiceClient(conn)

	t.Run("schedules count as bytes, and only their growth is refused", func(t *testing.T) {
		createNamespace(t, s, "ns", &v1.Resources{Bytes: new(int64(3000))})
		put := func(name string, size int) error {
			req := putOf(t, "q", name, dormant+`task {kind: "k"}`)
			req.Spec.Task.Payload = make([]byte, size)
			_, err := schedules.PutSchedule(shortly(t), req)
			return err
		}
		require.NoError(t, put("s", 2000))
		requireOverQuota(t, put("other", 2000), "bytes")
		requireOverQuota(t, put("s", 4000), "bytes")
		require.NoError(t, put("s", 2000))
		require.NoError(t, put("s", 1500))
		require.InDelta(t, 1600, usageOf(t, s, "ns").GetBytes(), 100)
		_, err := schedules.DeleteSchedule(shortly(t), &v1.DeleteScheduleRequest{Namespace: "ns", Queue: "q", Name: "s"})
		require.NoError(t, err)
		require.Zero(t, usageOf(t, s, "ns").GetBytes())
	})

	t.Run("a window counts as bytes after its task has ended", func(t *testing.T) {
		createNamespace(t, s, "windows", &v1.Resources{})
		req := tasksFor("windows", 1)
		req.Tasks[0].Unique = &v1.Unique{Value: "v", Window: durationpb.New(time.Hour)}
		_, err := tasks.AddTasks(shortly(t), req)
		require.NoError(t, err)
		polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: "windows", Queue: "q"})
		require.NoError(t, err)
		_, err = tasks.CompleteTasks(shortly(t), &v1.CompleteTasksRequest{Namespace: "windows", Queue: "q", LeaseTokens: [][]byte{polled.Tasks[0].LeaseToken}})
		require.NoError(t, err)
		require.EqualValues(t, 102, usageOf(t, s, "windows").GetBytes())
	})

	t.Run("dependencies are limited per request, and count as adds", func(t *testing.T) {
		createNamespace(t, s, "after", &v1.Resources{AddsPerSecond: new(int64(5))})
		add := func(n, parents int) (*v1.AddTasksResponse, error) {
			req := tasksFor("after", n)
			for range parents {
				ref := &v1.TaskRef{Id: uuid.NewString()}
				for _, task := range req.Tasks {
					task.After = append(task.After, ref)
				}
			}
			return tasks.AddTasks(shortly(t), req)
		}
		_, err := add(api.MaxRequestDependencies/api.MaxDependencies+1, api.MaxDependencies)
		require.Equal(t, reason.BatchTooLarge, reason.Of(err))
		added, err := add(2, 50)
		require.NoError(t, err)
		require.Equal(t, reason.TaskNotFound, added.Results[0].Error.GetReason())
		requireOverQuota(t, reason.FromItem(added.Results[1].Error), "adds_per_second")
	})
}
