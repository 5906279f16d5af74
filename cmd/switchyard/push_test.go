package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// pushRig is a server, and a process that pushes its queue q.
type pushRig struct {
	t      *testing.T
	client *switchyard.Client
	log    string
	server *switchyardtest.Server
	worker *os.Process
}

func startPush(t *testing.T, url string, flags ...string) pushRig {
	return startPushAt(t, switchyardtest.Start(t), url, flags...)
}

func startPushAt(t *testing.T, server *switchyardtest.Server, url string, flags ...string) pushRig {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	c := exec.CommandContext(t.Context(), "switchyard", append([]string{"work", "q", "--address", server.Addr, "-o", "json", "--url", url}, flags...)...)
	c.Stdout = log
	c.Stderr = log
	c.Env = append(os.Environ(), "SWITCHYARD_PUSH_SECRET=whsec_"+strings.Repeat("A", 32))
	require.NoError(t, c.Start())
	t.Cleanup(func() { _ = c.Wait() })
	return pushRig{t, server.Client, log.Name(), server, c.Process}
}

// add adds a task that has a single attempt.
func (r pushRig) add(task switchyard.Task) string {
	task.MaxAttempts = 1
	task.KeepCompleted = time.Hour
	added, err := r.client.Add(r.t.Context(), "q", task)
	require.NoError(r.t, err)
	return added.ID
}

func (r pushRig) reaches(id string, state switchyard.TaskState) (info *switchyard.TaskInfo) {
	r.t.Helper()
	await.True(r.t, "the task is "+state.String(), func() bool {
		info, _ = r.client.Get(r.t.Context(), "q", id)
		return info != nil && info.State == state
	})
	return info
}

func (r pushRig) says(text string) (log string) {
	r.t.Helper()
	await.True(r.t, "the worker says "+text, func() bool {
		data, _ := os.ReadFile(r.log)
		log = string(data)
		return strings.Contains(log, text)
	})
	return log
}

// pushApp answers as the task's kind says.
func pushApp(w http.ResponseWriter, r *http.Request) {
	var task struct{ Kind string }
	body, _ := io.ReadAll(r.Body)
	_ = json.Unmarshal(body, &task)
	w.Header().Set("Content-Type", "application/json")
	switch task.Kind {
	case "echo":
		_ = json.NewEncoder(w).Encode([]any{r.Header, json.RawMessage(body)})
	case "text":
		_, _ = io.WriteString(w, "done")
	case "large":
		_, _ = w.Write(make([]byte, 2<<20))
	case "dead":
		w.Header().Set("Switchyard-Outcome", "dead")
		http.Error(w, "no such user", http.StatusUnprocessableEntity)
	case "busy":
		w.Header().Set("Retry-After", "3000")
		w.WriteHeader(http.StatusTooManyRequests)
	case "short":
		w.Header().Set("Content-Length", "5")
	case "endless":
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case "504":
		w.WriteHeader(http.StatusGatewayTimeout)
	case "broken":
		panic(http.ErrAbortHandler)
	case "hang":
		<-r.Context().Done()
	default:
		http.Error(w, "cannot POST "+r.RequestURI, http.StatusNotFound)
	}
}

func servePush(t *testing.T, h http.HandlerFunc) string {
	app := httptest.NewServer(h)
	t.Cleanup(app.Close)
	return app.URL
}

func TestPush_theAnswerDecides(t *testing.T) {
	r := startPush(t, strings.Replace(servePush(t, pushApp), "//", "//u:hunter2@", 1)+"/tasks?code=hunter3")
	const trace = "00-0af7651916cd43dd8448eb211c80319c-"
	id := r.add(switchyard.Task{Kind: "echo", JSON: true, Payload: []byte("[7]"), Headers: map[string]string{"cookie": "a", "traceparent": trace + "b7ad6b7169203331-01"}})
	result := r.reaches(id, switchyard.TaskCompleted).Result
	assert.Equal(t, switchyard.FormatJSON, result.Format)
	for _, want := range []string{`"json":[7]`, `"cookie":"a"`, `"queue":"q"`, `"attempt":1`, `"Traceparent":["` + trace, "Basic dTpodW50ZXIy", `"Webhook-Signature":["v1,`} {
		assert.Contains(t, result.String(), want)
	}
	assert.NotContains(t, result.String(), "Cookie")
	assert.Equal(t, switchyard.FormatText, r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskCompleted).Result.Format)
	assert.Contains(t, r.reaches(r.add(switchyard.Task{Kind: "large"}), switchyard.TaskCompleted).Result.String(), switchyard.FailureResultTooLarge)
	r.says("completed without its result")
	assert.Contains(t, r.reaches(r.add(switchyard.Task{Kind: "short"}), switchyard.TaskCompleted).Result.String(), "incomplete")
	r.reaches(r.add(switchyard.Task{Kind: "endless", Timeout: 2 * time.Second}), switchyard.TaskCompleted)

	for kind, c := range map[string]struct {
		attempts int
		why      string
	}{"dead": {1, "HTTP 422 Unprocessable Entity: no such user"}, "lost": {2, "HTTP 404 Not Found: cannot POST /tasks?[hidden]"}} {
		added, err := r.client.Add(t.Context(), "q", switchyard.Task{Kind: kind, MaxAttempts: 2})
		require.NoError(t, err)
		info := r.reaches(added.ID, switchyard.TaskDead)
		assert.Equal(t, c.attempts, info.Attempt)
		assert.Equal(t, c.why, info.LastError)
	}

	r.reaches(r.add(switchyard.Task{Kind: "busy"}), switchyard.TaskDelayed)
	assert.NotContains(t, r.says("queue q waits for 50m"), "hunter")
}

func TestPush_canDropOrCheckResults(t *testing.T) {
	url := servePush(t, pushApp)
	r := startPush(t, url, "--no-result")
	assert.Empty(t, r.reaches(r.add(switchyard.Task{Kind: "large"}), switchyard.TaskCompleted).Result.Data)
	r = startPush(t, url, "--result", "json")
	r.reaches(r.add(switchyard.Task{Kind: "large"}), switchyard.TaskCompleted)
	r.reaches(r.add(switchyard.Task{Kind: "short"}), switchyard.TaskDead)
	assert.Equal(t, switchyard.FailureInvalidResult, r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskDead).Failure.Type)
}

func TestPush_aRefusedConnectionCostsNoAttempt(t *testing.T) {
	address := ports.Address(t)
	r := startPush(t, "http://u:hunter2@"+address+"/hunter3?hunter4", "--unsigned")
	id := r.add(switchyard.Task{Kind: "echo"})
	r.says(`"outcome":"snoozed"`)
	assert.NotContains(t, r.says("costs no attempt: cannot reach the application"), "hunter")
	l, err := net.Listen("tcp", address)
	require.NoError(t, err)
	app := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(pushApp)}}
	app.Start()
	defer app.Close()
	request := r.reaches(id, switchyard.TaskCompleted).Result.String()
	assert.Contains(t, request, `"attempt":1`)
	assert.NotContains(t, request, "Signature")
}

func TestPush_trustsAPrivateCAOnRequest(t *testing.T) {
	app := httptest.NewTLSServer(http.HandlerFunc(pushApp))
	defer app.Close()
	r := startPush(t, app.URL)
	r.add(switchyard.Task{Kind: "text"})
	r.says("costs no attempt: cannot reach the application: tls:")
	ca := filepath.Join(t.TempDir(), "ca.pem")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: app.Certificate().Raw}), 0o600))
	r = startPush(t, app.URL, "--url-ca", ca)
	r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskCompleted)
}

func TestPush_renewsTheLeaseUntilACancellationEndsTheRequest(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	defer end()
	r := startPush(t, servePush(t, func(w http.ResponseWriter, r *http.Request) { pushApp(w, r); end() }), "--lease-time", "6s")
	id := r.add(switchyard.Task{Kind: "hang"})
	first := r.reaches(id, switchyard.TaskLeased).LeaseDeadline
	await.True(t, "the lease is renewed", func() bool { return r.reaches(id, switchyard.TaskLeased).LeaseDeadline.After(first) })
	_, err := r.client.Cancel(t.Context(), "q", id)
	require.NoError(t, err)
	r.says(`"outcome":"cancelled"`)
	await.True(t, "the request has ended", func() bool { return ended.Err() != nil })
}

// Two timers race to end each request, so this takes many.
func TestPush_aTimeoutFailsTheAttempt(t *testing.T) {
	r := startPush(t, servePush(t, pushApp), "--task-timeout", "200ms", "--concurrency", "25")
	var ids []string
	for range 100 {
		ids = append(ids, r.add(switchyard.Task{Kind: "hang"}))
	}
	for _, id := range ids {
		info := r.reaches(id, switchyard.TaskDead)
		require.NotNil(t, info.Failure, info.LastError)
		assert.Equal(t, switchyard.FailureTimeout, info.Failure.Type)
	}
}

func TestPush_namesParentsAndWhatHasFailed(t *testing.T) {
	bodies := make(chan string, 4)
	r := startPush(t, servePush(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		pushApp(w, r)
	}))
	parent := r.add(switchyard.Task{Kind: "text"})
	child := r.add(switchyard.Task{Kind: "dead", After: []switchyard.TaskRef{{ID: parent}}, OnFailure: &switchyard.FailureHandler{Kind: "text"}})
	await.True(t, "the failure handler has run", func() bool { return len(bodies) == 3 })
	assert.NotRegexp(t, "after|failed", <-bodies)
	assert.Contains(t, <-bodies, `"after":[{"id":"`+parent+`","queue":"q"}]`)
	assert.Regexp(t, `"failed":{"id":"`+child+`".*"errorMessage":"HTTP 422`, <-bodies)
}

func TestPush_followsAndHidesItsBearerToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("hunter2\n"), 0o600))
	r := startPush(t, servePush(t, func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer hunter3" {
			http.Error(w, got, http.StatusUnauthorized)
		}
	}), "--url-token-file", file)
	assert.Equal(t, "HTTP 401 Unauthorized: Bearer [hidden]", r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskDead).LastError)
	require.NoError(t, os.WriteFile(file, []byte("\uFEFFhunter3\r\n"), 0o600))
	r.says("reloaded the token")
	require.NoError(t, os.WriteFile(file, []byte("hunter4 hunter5"), 0o600))
	assert.NotContains(t, r.says("must have only the token"), "hunter")
	r.reaches(r.add(switchyard.Task{Kind: "text"}), switchyard.TaskCompleted)
}

func TestPush_aHandshakeThatHangsCostsNoAttempt(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	r := startPush(t, "https://"+l.Addr().String())
	r.add(switchyard.Task{Kind: "text", Timeout: 3 * time.Second})
	assert.Contains(t, r.says(`"outcome":`), `"outcome":"snoozed"`)
}
