package server

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestRedrive_needsIDsOrAll(t *testing.T) {
	s := startSmall(t, func(*Config) {})
	queues := v1.NewQueueServiceClient(connect(t, s))
	_, err := queues.CreateQueue(shortly(t), &v1.CreateQueueRequest{Queue: "q"})
	require.NoError(t, err)

	_, err = queues.RedriveDeadTasks(shortly(t), &v1.RedriveDeadTasksRequest{Queue: "q"})
	require.Equal(t, reason.InvalidRequest, reason.Of(err))
	require.ErrorContains(t, err, `send their ids, or "all": true`)
	for _, body := range []string{"", `{}`, `{"ids": []}`, `{"limit": 5}`, `{"all": false}`} {
		code, answer := do(t, s, "POST", queuePath+"/dead:redrive", body)
		require.Equal(t, http.StatusBadRequest, code, body)
		require.Contains(t, answer, "selects no dead tasks", body)
	}

	code, answer := do(t, s, "POST", queuePath+"/dead:redrive", `{"all": true}`)
	require.Equal(t, http.StatusOK, code, "all of nothing is a success")
	require.JSONEq(t, `{"redriven": "0"}`, answer)
}
