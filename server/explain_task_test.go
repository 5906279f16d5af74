package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestCluster_aTaskIsExplainedAcrossNodes(t *testing.T) {
	c := newTestCluster(t)
	c.add("store", "s1", RoleStorage)
	c.add("match", "", RoleMatching)
	front := c.add("front", "", RoleFrontend)
	c.bootstrap(front)
	tasks := v1.NewTaskServiceClient(connect(t, front.Server))
	add := &v1.AddTasksRequest{Queue: "q"}
	for i := range 100 {
		add.Tasks = append(add.Tasks, &v1.TaskSpec{Id: fmt.Sprintf("01968d5c-1f2a-7b3c-8d4e-%012d", i), Kind: "fax", Key: fmt.Sprint(i % 10)})
		if i >= 90 {
			add.Tasks[i].Delay = durationpb.New(time.Hour)
		}
	}
	_, err := despiteElections(shortly(t), tasks.AddTasks, add)
	require.NoError(t, err)
	_, err = despiteElections(shortly(t), tasks.PollTasks, &v1.PollTasksRequest{Queue: "q", Identity: "w", Kinds: []string{"mail"}, LeaseTime: durationpb.New(time.Hour)})
	require.NoError(t, err)

	e, err := despiteElections(shortly(t), tasks.ExplainTask, &v1.ExplainTaskRequest{Queue: "q", Id: add.Tasks[99].Id})
	require.NoError(t, err)
	require.Equal(t, v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND, e.GetStart().GetNeverBecause())
	require.EqualValues(t, 1, e.GetBasis().GetWorkers())
	require.GreaterOrEqual(t, e.GetTasksAhead(), int64(8), "the other tasks of its key are in its partition")
	require.Greater(t, e.GetReasons()[0].GetRemedies()[0].GetStart().GetWait().AsDuration(), 30*time.Minute)
}
