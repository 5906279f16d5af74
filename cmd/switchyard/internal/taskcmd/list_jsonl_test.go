package taskcmd

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

func TestTaskLine_carriesEachFieldOrWarnsThatItDoesNot(t *testing.T) {
	n := consoletest.Start(t)
	s := taskfields.Spec("delay", taskfields.Dependencies)
	get := func(queue string) *v1.Task {
		got, err := n.Tasks.GetTask(t.Context(), &v1.GetTaskRequest{Queue: queue, Id: s.GetId(), Key: s.GetKey()})
		require.NoError(t, err)
		return got.GetTask()
	}
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "from", Tasks: []*v1.TaskSpec{s}})
	require.NoError(t, err)

	var line bytes.Buffer
	w := &lineWriter{lost: losses{}, newest: map[[2]string]time.Time{}}
	require.NoError(t, w.write(&line, []*v1.Task{get("from")}))
	task, err := readerWithoutFlags()(line.Bytes(), time.Now())
	require.NoError(t, err)
	client, err := switchyard.Dial(n.Conn.Target())
	require.NoError(t, err)
	defer client.Close()
	_, err = client.Add(t.Context(), "to", task)
	require.NoError(t, err)

	require.Contains(t, w.lost.String(), "without the limits of their failure handler")
	s.OnFailure = &v1.FailureHandler{Kind: s.OnFailure.Kind, Queue: s.OnFailure.Queue, OnCancel: s.OnFailure.OnCancel}
	taskfields.Require(t, s, get("to"))
}
