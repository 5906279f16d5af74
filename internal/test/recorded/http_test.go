package recorded

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/gateway/taskjson"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

func TestHTTP_recordsARefusalOnlyIfTheServerHasRefused(t *testing.T) {
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for name, c := range map[string]struct {
		server http.HandlerFunc
		want   history.Outcome
	}{
		"added":            {answer(200, `{"results":[{}]}`), history.OK},
		"added before":     {answer(200, `{"results":[{"alreadyAdded":true}]}`), history.Already},
		"item refused":     {answer(200, `{"results":[{"error":{"code":8}}]}`), history.Refused},
		"item unavailable": {answer(200, `{"results":[{"error":{"code":14}}]}`), history.Unknown},
		"refused":          {answer(409, `{"code":"FAILED_PRECONDITION"}`), history.Refused},
		"aborted":          {answer(409, `{"code":"ABORTED"}`), history.Unknown},
		"unavailable":      {answer(503, `{"code":"UNAVAILABLE"}`), history.Unknown},
		"no code":          {answer(400, `{}`), history.Unknown},
		"no JSON":          {answer(404, `not found`), history.Unknown},
		"half an answer":   {answer(200, `{"results":[`), history.Unknown},
		"no answer":        {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, history.Unknown},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(c.server)
			defer server.Close()
			client := New(nil, history.NewRecorder(), "mail", "producer")
			client.Limit = time.Hour
			client.UseHTTP(&http.Transport{}, server.Listener.Addr().String(), nil)

			_, _ = client.Add(t.Context(), []*v1.TaskSpec{NewTask(10)})
			require.Equal(t, c.want, client.Recorder.Records()[0].Outcome)
		})
	}
}

func TestHTTP_addsReachTheDecoderThatServesTheSDKs(t *testing.T) {
	task := NewTask(100)
	MakeJSON(task)
	body, err := encodeRequest(&v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{task}})
	require.NoError(t, err)

	request, ok := taskjson.ReadAdd("default", "mail", body)
	require.True(t, ok, "%s", body)
	require.Equal(t, task.Payload, request.Tasks[0].Payload)
	require.Equal(t, task.PayloadFormat, request.Tasks[0].PayloadFormat)
}
