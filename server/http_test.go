package server

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// client makes no connection outlive its test.
func client(t testing.TB) *http.Client {
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, Timeout: await.Limit}
}

func do(t testing.TB, s *Server, method, path, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequest(method, "http://"+s.Addr()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func get(t testing.TB, s *Server, path string) (int, string) {
	t.Helper()
	return do(t, s, http.MethodGet, path, "")
}

const queuePath = "/v1/namespaces/default/queues/q"

func TestHTTP_wayOfATask(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	code, body := do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[{"kind":"k","payload":"aGVsbG8="},{"kind":""}]}`)
	var added struct {
		Results []struct {
			ID    string
			Error struct{ Reason string }
		}
	}
	if err := json.Unmarshal([]byte(body), &added); code != 200 || err != nil || len(added.Results) != 2 || added.Results[1].Error.Reason != reason.InvalidKind {
		t.Fatalf("%d %s", code, body)
	}
	code, body = do(t, s, "POST", queuePath+"/tasks:poll", `{"maxTasks":2,"wait":"0s"}`)
	var polled struct {
		Tasks []struct{ ID, Payload, LeaseToken string }
	}
	if err := json.Unmarshal([]byte(body), &polled); code != 200 || err != nil || len(polled.Tasks) != 1 || polled.Tasks[0].Payload != "aGVsbG8=" {
		t.Fatalf("%d %s", code, body)
	}
	code, body = do(t, s, "POST", queuePath+"/tasks:complete", fmt.Sprintf(`{"lease_tokens":[%q]}`, polled.Tasks[0].LeaseToken))
	if code != 200 || strings.Contains(body, "reason") {
		t.Fatalf("%d %s", code, body)
	}
	// Empty lists and numbers are written, so that a reader need not guess.
	if code, body = do(t, s, "POST", queuePath+"/tasks:poll", `{"wait":"0s"}`); code != 200 || !strings.Contains(body, `"tasks":[]`) {
		t.Errorf("%d %s", code, body)
	}
}

func TestHTTP_badInput(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Limits.PayloadBytes = 1000; c.Limits.RequestBytes = 2000 })
	for name, c := range map[string]struct {
		method, path, body string
		status             int
		want               string
	}{
		"not JSON":         {"POST", queuePath + "/tasks:add", `{`, 400, reason.InvalidRequest},
		"wrong UTF-8":      {"POST", queuePath + "/tasks:add", "{\"tasks\":[{\"kind\":\"\xff\"}]}", 400, reason.InvalidRequest},
		"unknown field":    {"POST", queuePath + "/tasks:add", `{"taks":[]}`, 400, reason.InvalidRequest},
		"two documents":    {"POST", queuePath + "/tasks:add", `{"tasks":[]}{}`, 400, reason.InvalidRequest},
		"bad base64":       {"POST", queuePath + "/tasks:add", `{"tasks":[{"payload":"*"}]}`, 400, reason.InvalidRequest},
		"bad duration":     {"POST", queuePath + "/tasks:poll", `{"wait":"soon"}`, 400, reason.InvalidRequest},
		"no tasks":         {"POST", queuePath + "/tasks:add", `{}`, 400, reason.BatchEmpty},
		"no body":          {"POST", queuePath + "/tasks:add", ``, 400, reason.BatchEmpty},
		"huge body":        {"POST", queuePath + "/tasks:add", strings.Repeat(" ", 200_000), 413, reason.RequestTooLarge},
		"bad name":         {"POST", "/v1/namespaces/default/queues/_x/tasks:add", `{}`, 400, reason.InvalidQueueName},
		"bad query":        {"GET", "/v1/namespaces/default/queues?pageSize=x", "", 400, reason.InvalidRequest},
		"unknown queue":    {"GET", "/v1/namespaces/default/queues/nope", "", 404, reason.QueueNotFound},
		"unknown path":     {"GET", "/v1/nothing", "", 404, reason.UnknownMethod},
		"unknown page":     {"GET", "/nothing", "", 404, reason.UnknownMethod},
		"wrong method":     {"PUT", queuePath + "/tasks:add", `{}`, 405, reason.UnknownMethod},
		"pprof off":        {"GET", "/debug/pprof/", "", 404, reason.UnknownMethod},
		"profile off":      {"GET", "/debug/pprof/profile", "", 404, reason.UnknownMethod},
		"bad task id":      {"GET", queuePath + "/tasks/17", "", 400, reason.InvalidTaskID},
		"malformed escape": {"GET", "/v1/namespaces/default/queues/%20", "", 400, reason.InvalidQueueName},
	} {
		t.Run(name, func(t *testing.T) {
			code, text := do(t, s, c.method, c.path, c.body)
			var body errorBody
			if err := json.Unmarshal([]byte(text), &body); err != nil {
				t.Fatalf("%d %s", code, text)
			}
			if code != c.status || body.Status != c.status || body.Reason != c.want || body.Message == "" || body.Code == "" {
				t.Errorf("%d %s", code, text)
			}
		})
	}
}

func TestHTTP_pages(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Pprof = true })
	do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[{"kind":"k"}]}`)
	for path, want := range map[string]string{
		"/healthz":      "alive",
		"/readyz":       "ready",
		"/metrics":      `switchyard_frontend_requests_total{code="OK",method="AddTasks",reason=""} 1`,
		"/openapi.json": `"openapi": "3.1.0"`,
		"/debug/pprof/": "goroutine",
	} {
		if code, body := get(t, s, path); code != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: %d %.200s", path, code, body)
		}
	}
	if _, body := get(t, s, "/metrics"); !strings.Contains(body, "go_goroutines") || !strings.Contains(body, "process_open_fds") {
		t.Error("metrics of Go and the process are missing")
	}
}

func TestHTTP_vanishedClientEndsItsPoll(t *testing.T) {
	core := newTinyCore()
	s := start(t, core, nil)
	ctx, cancel := context.WithCancel(shortly(t))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "POST", "http://"+s.Addr()+queuePath+"/tasks:poll", strings.NewReader(`{"wait":"60s"}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	done := make(chan struct{})
	go func() {
		defer close(done)
		if resp, err := client(t).Do(req); err == nil {
			resp.Body.Close()
		}
	}()
	<-core.polling
	cancel()
	<-done
	await.True(t, "what the test is about", func() bool { return s.frontend.InFlight() == 0 })
}

func TestHTTP_bodyThatNeverComesIsNotInTheWayOfStopping(t *testing.T) {
	s, stop := startUntil(t, newTinyCore(), func(c *Config) { c.ShutdownTimeout = 100 * time.Millisecond })
	conn, err := net.Dial("tcp", s.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST %s/tasks:add HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 100\r\nExpect: 100-continue\r\n\r\n", queuePath)
	// The server asks for the body once the handler reads it.
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, "100") {
		t.Fatalf("%q, %v", line, err)
	}
	begin := time.Now()
	if err := stop(); err != nil {
		t.Error(err)
	}
	if took := time.Since(begin); took > await.Limit {
		t.Errorf("stopping took %v", took)
	}
}

func TestHTTP_whatAMethodDoesNotUseIsAnError(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	task := queuePath + "/tasks/0197f1e4-7a1e-7000-8000-000000000000"
	for _, c := range []struct{ method, path, body string }{
		{"GET", queuePath + "?foo=1", ""},
		{"GET", task + "?foo=1", ""},
		{"GET", "/v1/namespaces/default/queues?foo=1", ""},
		{"GET", queuePath + "/dead?foo=1", ""},
		{"GET", queuePath + "/dead?pageSize=%zz", ""},
		{"GET", queuePath, `{"foo":1}`},
		{"DELETE", queuePath + "?foo=1", ""},
		{"DELETE", queuePath, `{"force":true}`},
		{"POST", queuePath + "/tasks:add?foo=1", `{"tasks":[{"kind":"k"}]}`},
		{"POST", queuePath + "/tasks:add", `{"queue":"another","tasks":[{"kind":"k"}]}`},
		{"POST", queuePath + ":pause?foo=1", ""},
		{"PATCH", queuePath + "?foo=1", `{"config":{"maxAttempts":7}}`},
	} {
		if code, body := do(t, s, c.method, c.path, c.body); code != 400 || !strings.Contains(body, reason.InvalidRequest) || strings.Count(body, "\n") != 1 {
			t.Errorf("%s %s %s: %d %s", c.method, c.path, c.body, code, body)
		}
	}
	// A POST is not taken for the GET at the same path.
	if code, body := do(t, s, "POST", queuePath, "{}"); code != 405 {
		t.Errorf("%d %s", code, body)
	}
	if code, body := do(t, s, "GET", task, "{}"); code == 400 {
		t.Errorf("%d %s", code, body)
	}
}

func TestHTTP_wrongParametersAreRefusedInPlainWords(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "/dead:redrive?all=true", `{"all":false}`, `all is both in the URL and in the body"`},
		{"POST", "/dead:redrive?all=false", `{"all":true}`, `all is both in the URL and in the body"`},
		{"POST", "/dead:redrive?queue=other", "", "queue is already in the path"},
		{"DELETE", "?queue=other", "", "queue is already in the path"},
		{"DELETE", "?force=maybe", "", `force must be true or false`},
		{"GET", "/dead?pageSize=x", "", "pageSize must be a whole number"},
		{"GET", "/dead?pageSize=1&page_size=2", "", "is in the URL twice"},
		{"PATCH", "", `{"config":{"retry":{}}}`, `"reason":"INVALID_UPDATE_MASK"`},
	} {
		if code, body := do(t, s, c.method, queuePath+c.path, c.body); code != 400 || !strings.Contains(body, c.want) {
			t.Errorf("%s %s %s: %d %s", c.method, c.path, c.body, code, body)
		}
	}
}

func TestHTTP_aPayloadComesBackAsItWasSent(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for sent, want := range map[string]string{
		`"text":"test"`:            `"text":"test"`,
		`"text":"a\u0000 \"é\"\n"`: `"text":"a\u0000 \"é\"\n"`,
		`"text":""`:                `"text":""`,
		`"json": {"id": 12345678901234567890, "b":[1.10, null], "payloadFormat":1}`: `"json":{"id":12345678901234567890,"b":[1.10,null],"payloadFormat":1}`,
		`"json":null`:            `"json":null`,
		`"payload":"test"`:       `"payload":"test"`,
		`"payload":""`:           `"payload":""`,
		`"headers":{"text":"x"}`: `"payload":"","headers":{"text":"x"}`,
	} {
		if code, body := do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[{"kind":"k",`+sent+`}]}`); code != 200 {
			t.Errorf("%s: %d %s", sent, code, body)
			continue
		}
		_, body := do(t, s, "POST", queuePath+"/tasks:poll", `{"wait":"0s"}`)
		if !strings.Contains(body, want) || strings.Contains(body, "payloadFormat\":\"") {
			t.Errorf("sent %s, got %s", sent, body)
		}
	}
	for _, sent := range []string{`"text":"a","json":1`, `"payload":"","text":"a"`, `"text":5`, `"text":"\ud800"`} {
		if code, body := do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[{"kind":"k",`+sent+`}]}`); code != 400 || !strings.Contains(body, `tasks[0].`) {
			t.Errorf("%s: %d %s", sent, code, body)
		}
	}
}

func TestHTTP_aBodyMayBeginWithAByteOrderMark(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	if code, body := do(t, s, "POST", queuePath+"/tasks:add", "\ufeff"+`{"tasks":[{"kind":"k","text":"hi"}]}`); code != 200 {
		t.Errorf("%d %s", code, body)
	}
}

func TestHTTP_aTimeoutOfZeroSetsNoDeadline(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for timeout, want := range map[string]string{"0S": "200 OK", "1n": "504 Gateway Timeout"} {
		answer := dialHTTP(t, s).send(post("poll", "Grpc-Timeout: "+timeout+"\r\n", `{"wait":"0.05s"}`)).answer()
		if !strings.HasPrefix(answer, want) {
			t.Errorf("%s: %s", timeout, answer)
		}
	}
}

func TestHTTP_errorsNameTheField(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	for body, want := range map[string]string{
		`{"tasks":[{"kind":"k"},{"kind":"k","runAt":"tomorrow"}]}`: `tasks[1].runAt: `,
		`{"tasks":[{"kind":"k","timeToLive":"soon"}]}`:             `tasks[0].timeToLive: `,
		`{"tasks":[{"kind":"k","retry":{"initialBackoff":5}}]}`:    `tasks[0].retry.initialBackoff: `,
		`{"tasks":[{"kind":"k","max_attempts":"many"}]}`:           `tasks[0].max_attempts: `,
		`{"tasks":[{"kind":"k","payload":"*"}]}`:                   `tasks[0].payload: `,
		`{"tasks":[{"kind":"k","headers":{"a":1}}]}`:               `tasks[0].headers: `,
		`{"tasks":[{"kind":"k","wait":1}]}`:                        `tasks[0]: unknown field \"wait\"`,
		`{"tasks":[{"kind":"k","unique":{"mode":"newest"}}]}`:      `tasks[0].unique.mode: \"newest\" is not one of MODE_KEEP_FIRST, MODE_REPLACE, `,
		`{"tasks":[{"kind":"k","unique":{"value":"v","mode":9}}]}`: `unique.mode is 9; it must be one of MODE_KEEP_FIRST, `,
		`{"tasks":{}}`: `tasks: `,
	} {
		if code, got := do(t, s, "POST", queuePath+"/tasks:add", body); code != 400 || !strings.Contains(got, `"message":"`+want) {
			t.Errorf("%s: %d %s", body, code, got)
		}
	}
}

func TestHTTP_aSingleTaskThatIsRejectedIsAnErrorOfTheRequest(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	code, text := do(t, s, "POST", queuePath+"/tasks:add", `{"tasks":[{"kind":""}]}`)
	var body errorBody
	if err := json.Unmarshal([]byte(text), &body); err != nil || code != 400 || body.Status != 400 || body.Reason != reason.InvalidKind || !strings.Contains(string(body.Results), reason.InvalidKind) {
		t.Errorf("%d %s", code, text)
	}
}
