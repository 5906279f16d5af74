package server

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func inMemory(t *testing.T, change func(*Config)) *Server {
	s, stop := startReal(t, func(c *Config) { c.Memory = true; change(c) })
	t.Cleanup(func() { require.NoError(t, stop()) })
	return s
}

// firstItem calls a method of the queue "q" over HTTP, and returns the fields of the first element of a list in the response.
func firstItem(t *testing.T, s *Server, method, body, list string) map[string]json.RawMessage {
	t.Helper()
	status, text := do(t, s, "POST", "/v1/namespaces/default/queues/q/tasks:"+method, body)
	require.Equal(t, http.StatusOK, status, text)
	var lists map[string]json.RawMessage
	var items []map[string]json.RawMessage
	require.NoError(t, json.Unmarshal([]byte(text), &lists))
	require.NoError(t, json.Unmarshal(lists[list], &items))
	return items[0]
}

func TestResults_comeBackOverHTTPInTheirFormat(t *testing.T) {
	s := inMemory(t, func(c *Config) { c.Limits.ResultBytes = 100_000 })
	large := strings.Repeat("x", 90_000)
	for sent, want := range map[string]string{
		`{"json": 12345678901234567890}`:          `"result":{"json":12345678901234567890},"resultState":"RESULT_STATE_KEPT"`,
		`{"json": null}`:                          `"result":{"json":null}`,
		`{"text": ""}`:                            `"result":{"text":""}`,
		`{"text": "` + large + `"}`:               `"result":{"text":"` + large + `"}`,
		`{"payload": "AP8="}`:                     `"result":{"payload":"AP8="}`,
		`{}`:                                      `"resultState":"RESULT_STATE_UNSPECIFIED"`,
		`{"text": "` + large + large + `"}`:       `"lastError":"ResultTooLarge: the result has 180000 bytes, but at most 100000`,
		`{"payload": "AP8=", "payloadFormat": 2}`: `"lastError":"InvalidResult: `,
	} {
		id := firstItem(t, s, "add", `{"tasks": [{"kind": "k"}]}`, "results")["id"]
		token := firstItem(t, s, "poll", `{}`, "tasks")["leaseToken"]
		refusal := firstItem(t, s, "complete", `{"leaseTokens": [`+string(token)+`], "results": [`+sent+`]}`, "results")["error"]
		got := firstItem(t, s, "await", `{"tasks": [{"id": `+string(id)+`}]}`, "results")
		require.Equal(t, "true", string(got["done"]))
		require.Contains(t, string(got["task"]), want)
		require.Equal(t, refusal != nil, strings.Contains(string(got["task"]), "TASK_STATE_DEAD"))
	}
}

func TestJSONBytes_reachHTTPWorkersInBothFields(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	tasks := v1.NewTaskServiceClient(connect(t, s))
	for payload, isJSON := range map[string]bool{`{"a": 1}`: true, `"` + strings.Repeat("x", 200_000) + `"`: true, `{"a"`: false, "\"\xff\"": false} {
		added, err := tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{{Kind: "k", Payload: []byte(payload), JsonBytes: true}}})
		require.NoError(t, err)
		var got struct{ Task map[string]json.RawMessage }
		_, text := get(t, s, "/v1/namespaces/default/queues/q/tasks/"+added.GetResults()[0].GetId())
		require.NoError(t, json.Unmarshal([]byte(text), &got))
		for _, task := range []map[string]json.RawMessage{got.Task, firstItem(t, s, "poll", `{}`, "tasks")} {
			require.Equal(t, `"`+base64.StdEncoding.EncodeToString([]byte(payload))+`"`, string(task["payload"]))
			if require.Equal(t, isJSON, task["json"] != nil); isJSON {
				require.JSONEq(t, payload, string(task["json"]))
			}
		}
	}
}

func TestResults_needTheRightToPayloadsAndCountInTheQuota(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	createNamespace(t, s, "shop", &v1.Resources{Bytes: new(int64(1 << 20))})
	tasks := v1.NewTaskServiceClient(connect(t, s))
	added, err := tasks.AddAndAwait(shortly(t), &v1.AddAndAwaitRequest{Namespace: "shop", Queue: "q", Wait: durationpb.New(0),
		Task: &v1.TaskSpec{Kind: "k", Payload: []byte("secret"), KeepCompleted: durationpb.New(time.Hour)}})
	require.NoError(t, err)
	require.False(t, added.GetDone())
	id := added.GetTask().GetId()
	_, err = tasks.RerunTask(shortly(t), &v1.RerunTaskRequest{Namespace: "shop", Queue: "q", Id: id})
	require.Equal(t, reason.TaskNotKept, reason.Of(err))
	leased, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Namespace: "shop", Queue: "q"})
	require.NoError(t, err)
	_, err = tasks.CompleteTasks(shortly(t), &v1.CompleteTasksRequest{Namespace: "shop", Queue: "q",
		LeaseTokens: [][]byte{leased.GetTasks()[0].GetLeaseToken()}, Results: []*v1.Value{{Payload: make([]byte, 5000)}}})
	require.NoError(t, err)
	await.True(t, "the result is counted", func() bool { return usageOf(t, s, "shop").GetBytes() > 5000 })

	again, err := tasks.RerunTask(shortly(t), &v1.RerunTaskRequest{Namespace: "shop", Queue: "q", Id: id})
	require.NoError(t, err)
	copied, err := tasks.GetTask(shortly(t), &v1.GetTaskRequest{Namespace: "shop", Queue: "q", Id: again.GetId()})
	require.NoError(t, err)
	require.Equal(t, []any{"secret", v1.TaskState_TASK_STATE_READY}, []any{string(copied.GetTask().GetPayload()), copied.GetTask().GetState()})

	_, admin := addKey(t, s, "", "", access.Admin)
	for _, rights := range []access.Right{access.Read, access.Add, access.Work, access.Add | access.Payloads} {
		_, key := addKey(t, s, admin, "shop", rights, "q")
		got, err := tasks.AwaitTasks(withKey(shortly(t), key), &v1.AwaitTasksRequest{Namespace: "shop", Queue: "q", Tasks: []*v1.AwaitTasksRequest_Item{{Id: id}}})
		require.NoError(t, err)
		task, may := got.GetResults()[0].GetTask(), rights&access.Payloads != 0
		require.Equal(t, []bool{may, !may}, []bool{task.GetResult() != nil, task.GetResultState() == v1.ResultState_RESULT_STATE_WITHHELD}, rights)
		_, err = tasks.ListTasks(withKey(shortly(t), key), &v1.ListTasksRequest{Namespace: "shop", Queue: "q", Filter: &v1.TaskFilter{PayloadContains: "secret"}})
		require.Equal(t, reason.AccessDenied, reason.Of(err))
	}
}

func TestResults_areRefusedBelowTheirFeatureLevel(t *testing.T) {
	c := atBase(t, func(*storage.Registry) {}, func(*storage.Storage) {})
	s, stop := serveUntil(t, c)
	defer stop()
	const id, token = `"01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d01"`, `"AAAA"`
	for method, body := range map[string]string{
		"add":         `{"tasks": [{"kind": "k", "timeout": "1s"}]}`,
		"addAndAwait": `{"task": {"kind": "k"}}`,
		"await":       `{"tasks": [{"id": ` + id + `}]}`,
		"complete":    `{"leaseTokens": [` + token + `], "results": [{"json": 1}]}`,
		"progress":    `{"reports": [{"leaseToken": ` + token + `}]}`,
		"watch":       `{"leaseTokens": [` + token + `]}`,
	} {
		_, text := do(t, s, "POST", "/v1/namespaces/default/queues/q/tasks:"+method, body)
		require.Contains(t, text, reason.FeatureNotEnabled, method)
	}
	firstItem(t, s, "add", `{"tasks": [{"kind": "k", "payload": "MQ==", "jsonBytes": true}]}`, "results")
	require.Nil(t, firstItem(t, s, "poll", `{}`, "tasks")["json"], "an older node would not know the mark")
}

func TestAwait_leavesRoomForThePollsOfWorkers(t *testing.T) {
	s := inMemory(t, func(c *Config) { c.Limits.InFlightPolls = 4 })
	tasks := v1.NewTaskServiceClient(connect(t, s))
	answers := make(chan error, 4)
	for range 4 {
		go func() {
			_, err := tasks.AddAndAwait(t.Context(), &v1.AddAndAwaitRequest{Queue: "q", Task: &v1.TaskSpec{Kind: "k"}, Wait: durationpb.New(api.DefaultLimits().PollWait)})
			answers <- err
		}()
	}
	require.Equal(t, reason.Overloaded, reason.Of(<-answers))
	for range 3 {
		token := firstItem(t, s, "poll", `{}`, "tasks")["leaseToken"]
		firstItem(t, s, "complete", `{"leaseTokens": [`+string(token)+`]}`, "results")
		require.NoError(t, <-answers)
	}
}

func TestRerunTask_keepsItsParentsOrRefuses(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	run := func(task string) string {
		id := firstItem(t, s, "add", `{"tasks": [`+task+`]}`, "results")["id"]
		token := firstItem(t, s, "poll", `{}`, "tasks")["leaseToken"]
		firstItem(t, s, "complete", `{"leaseTokens": [`+string(token)+`], "results": [{"json": 1}]}`, "results")
		return string(id)
	}
	rerun := func(id string) string {
		_, text := do(t, s, "POST", "/v1/namespaces/default/queues/q/tasks/"+strings.Trim(id, `"`)+":rerun", `{}`)
		return text
	}
	parent := run(`{"kind": "k"}`)
	require.NotContains(t, rerun(run(`{"kind": "k", "keepCompleted": "1h", "after": [{"id": `+parent+`}]}`)), "reason")
	require.Contains(t, string(firstItem(t, s, "poll", `{"leaseTime": "1h"}`, "tasks")["after"]), parent)

	parent = run(`{"kind": "k", "keepResult": "1s"}`)
	dependent := run(`{"kind": "k", "keepCompleted": "1h", "after": [{"id": ` + parent + `}]}`)
	await.True(t, "the parent's result expires", func() bool {
		return strings.Contains(string(firstItem(t, s, "await", `{"tasks": [{"id": `+parent+`}]}`, "results")["task"]), "RESULT_STATE_EXPIRED")
	})
	require.Regexp(t, reason.TaskNotKept+".*its parent", rerun(dependent))
}

func TestHTTP_saysHowToSendValuesAndErrorParts(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	for _, c := range [][3]string{
		{"complete", `{"results": [{"total": 3}]}`, `results\[0\]: unknown field .*; wrap the value as`},
		{"complete", `{"results": [3]}`, `results\[0\]: wrap the value as`},
		{"fail", `{"failures": [{"errorParts": {"details": {"code": 1}}}]}`, `errorParts.details: .*wrap the value as`},
		{"fail", `{"failures": [{"error": {"type": "X"}}]}`, `error: must be a string; .*errorParts`},
	} {
		status, text := do(t, s, "POST", "/v1/namespaces/default/queues/q/tasks:"+c[0], c[1])
		require.Equal(t, http.StatusBadRequest, status)
		require.Regexp(t, c[2], text)
	}
}

func TestKeepResult_ofZeroIsRefusedForTasksAndQueuesAlike(t *testing.T) {
	s := inMemory(t, func(*Config) {})
	firstItem(t, s, "add", `{"tasks": [{"kind": "k"}]}`, "results")
	for _, c := range [][3]string{
		{"POST", "/q/tasks:add", `{"tasks": [{"kind": "k", "keepResult": "0s"}]}`},
		{"POST", "", `{"queue": "other", "config": {"keepResult": "0s"}}`},
		{"PATCH", "/q", `{"config": {"keepResult": "0s"}}`},
	} {
		_, text := do(t, s, c[0], "/v1/namespaces/default/queues"+c[1], c[2])
		require.Contains(t, text, reason.InvalidDuration, c)
	}
}
