package history_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestID_leadsToItsNewestTask(t *testing.T) {
	for _, c := range []struct {
		partitions [3]int32 // for the first add, for the second, and afterwards
		old, new   string   // the results
		key        string   // of the second add
	}{
		{[3]int32{1, 4, 1}, "old", "new", ""},
		{[3]int32{1, 4, 8}, "old", "new", ""},
		{[3]int32{4, 8, 1}, "old", "", ""},
		{[3]int32{1, 4, 1}, "", "new", ""},
		{[3]int32{4, 4, 4}, "old", "new", "key"},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: c.partitions[0]}, func(f *matchingtest.Fixture) {
				run := func(n int, result string) {
					for range n {
						if l := f.Next(); result == "" {
							f.Complete("q", l)
						} else {
							f.CompleteWith(l, result)
						}
					}
				}
				tasks := f.AddSpecs(16, func(int, *v1.TaskSpec) {})
				f.SetPartitionCount("q", c.partitions[1])
				time.Sleep(12 * time.Minute)
				run(len(tasks), c.old)
				for _, s := range tasks {
					s.Key = c.key
					require.False(f, f.Add("q", s)[0].GetAlreadyAdded())
				}
				f.SetPartitionCount("q", c.partitions[2])
				f.RequireStates(tasks, v1.TaskState_TASK_STATE_READY, "")

				f.CreateWith("other", &v1.QueueConfig{Partitions: 1})
				cancelled, rest := tasks[:4], tasks[4:]
				for _, s := range cancelled {
					f.Cancel(s)
				}
				for _, s := range rest {
					_, err := f.RescheduleTask(f.Ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
					require.NoError(f, err)
				}
				after := func(parents []*v1.TaskSpec, want v1.TaskState) {
					for _, s := range parents {
						dependent := matchingtest.Spec("")
						dependent.After = []*v1.TaskRef{{Id: s.GetId(), Queue: "q"}}
						require.Nil(f, f.Add("other", dependent)[0].GetError())
						require.Equal(f, want, f.Get("other", dependent.GetId()).GetState())
					}
				}
				after(rest, v1.TaskState_TASK_STATE_HELD)

				for range rest {
					f.Bury(f.Next())
				}
				f.RedriveTasks(rest...)
				run(len(rest), c.new)
				time.Sleep(5 * time.Minute) // Surplus partitions that keep nothing are given up.
				f.RequireStates(rest, v1.TaskState_TASK_STATE_COMPLETED, c.new)
				f.RequireStates(cancelled, v1.TaskState_TASK_STATE_CANCELLED, "")
				after(cancelled, v1.TaskState_TASK_STATE_DEAD)
				for _, s := range cancelled {
					_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
					require.Equal(f, reason.TaskCancelled, reason.Of(err))
				}
			})
		})
	}
}
