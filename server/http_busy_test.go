package server

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/net/plainhttp"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

// rawHTTP is a connection on which a test chooses every byte.
type rawHTTP struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func dialHTTP(t *testing.T, s *Server) *rawHTTP {
	conn, err := net.Dial("tcp", s.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(await.Limit)))
	return &rawHTTP{conn, t, bufio.NewReader(conn)}
}

// post returns a request to the tasks of a queue. Each of the fields must end with a line break.
func post(verb, fields, body string) string {
	return fmt.Sprintf("POST %s/tasks:%s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %d\r\n\r\n%s", queuePath, verb, fields, len(body), body)
}

const oneTask = `{"tasks":[{"id":"01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d01","kind":"k","json":{"to":"ann"}}]}`

func (c *rawHTTP) send(data string) *rawHTTP {
	_, err := io.WriteString(c, data)
	require.NoError(c.t, err)
	return c
}

// answer returns all of the next response that does not depend on the time or on its framing.
func (c *rawHTTP) answer() string {
	resp, err := http.ReadResponse(c.in, nil)
	require.NoError(c.t, err)
	body, err := io.ReadAll(resp.Body)
	require.NoError(c.t, err)
	resp.Header.Del("Content-Length")
	if resp.Header.Get("Date") != "" {
		resp.Header.Set("Date", "set")
	}
	return fmt.Sprintf("%s close=%v %v %s", resp.Status, resp.Close, resp.Header, body)
}

// busy sends enough requests for package plainhttp to take the connection over.
func (c *rawHTTP) busy(fields string) *rawHTTP {
	for range plainhttp.Streak + 2 {
		require.Contains(c.t, c.send(post("poll", fields, `{"wait":"0s"}`)).answer(), "200 OK")
	}
	return c
}

func (c *rawHTTP) requireClosed() {
	_, err := c.in.ReadByte()
	require.Error(c.t, err)
	require.NotErrorIs(c.t, err, os.ErrDeadlineExceeded)
}

func TestHTTP_aBusyConnectionGetsTheSameAnswersAsANewOne(t *testing.T) {
	s := start(t, sinkCore{newTinyCore()}, func(c *Config) { c.Limits.PayloadBytes = 10_000; c.Limits.RequestBytes = 20_000 })
	add := post("add", "", oneTask)
	many := strings.Replace(oneTask, "[", "["+strings.Repeat("{\n},\n", 300), 1)
	for _, request := range []string{
		add, add + "\r\n", post("add", "", many), post("add", "", ""), post("add", "", "{"), post("add", "", `{"tasks":[{}]}`),
		post("add", "", strings.Repeat(" ", 100_000)), post("poll", "", `{"wait":"0"}`), post("complete", "", `{"leaseTokens":["AQ=="]}`),
		post("release", "", "{}"), post("add?stickyWorker=w", "", oneTask), post("nothing", "", "{}"),
		post("add", "Content-Type: text/plain\r\n", oneTask), post("add", "Content-Type: application/grpc\r\n", ""),
		post("add", "Origin: https://example.com\r\n", oneTask), strings.Replace(add, "localhost", "example.com", 1),
		post("add", "Grpc-Timeout: 1H\r\n", oneTask), post("add", "Grpc-Timeout: x\r\n", oneTask), post("add", "Connection: close\r\n", oneTask),
		post("add", "Content-Length: 1\r\n", oneTask), post("add", "A: "+strings.Repeat("a", 5000)+"\r\n", oneTask),
		post("add", strings.Repeat("A: a\r\n", 101), oneTask), post("add", "Transfer-Encoding: chunked\r\n", "2\r\n{}\r\n0\r\n\r\n"),
		strings.Replace(add, "/q/", "/../", 1), "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
	} {
		// The second request comes before the first is answered, and shows that the first has ended where it should.
		answers := func(c *rawHTTP) string {
			defer c.Close()
			first := c.send(request + add).answer()
			if strings.Contains(first, "close=true") {
				return first
			}
			return first + c.answer()
		}
		require.Equal(t, answers(dialHTTP(t, s)), answers(dialHTTP(t, s).busy("")), "%.300q", request)
	}
	awaitNoMemory(t, s)
}

func TestHTTP_aConnectionChangesHandsAsOftenAsItsRequestsChange(t *testing.T) {
	core := newTinyCore()
	var byNetHTTP atomic.Bool
	core.onAdd = func(ctx context.Context) error { byNetHTTP.Store(ctx.Value(http.ServerContextKey) != nil); return nil }
	files := grpctest.NewCertificates(t)
	s := start(t, core, func(c *Config) { c.TLS = TLSConfig{Cert: files.Cert, Key: files.Key} })
	roots := x509.NewCertPool()
	pem, err := os.ReadFile(files.CA)
	require.NoError(t, err)
	require.True(t, roots.AppendCertsFromPEM(pem))
	c := dialHTTP(t, s)
	c.Conn = tls.Client(c.Conn, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
	c.in.Reset(c.Conn)
	add := post("add", "", oneTask)
	for range 3 {
		require.Contains(t, c.busy("").send(add[:len(add)-5]).send(add[len(add)-5:]).answer(), "200 OK")
		require.False(t, byNetHTTP.Load())
		// A read returns one record of TLS at most, so these headers arrive in pieces.
		require.Contains(t, c.send(add[:20]).send(add[20:]).answer(), "200 OK")
		require.True(t, byNetHTTP.Load())
	}
}

func TestHTTP_aBusyConnectionNeedsItsKeyForEveryRequest(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory = true })
	defer func() { require.NoError(t, stop()) }()
	_, admin := addKey(t, s, "", "", access.Admin)
	_, worker := addKey(t, s, admin, "default", access.Work)
	await.True(t, "the keys are known", func() bool { return s.core.Keys().Directory().ByKey(worker) != nil })
	key := "Authorization: Bearer " + worker + "\r\n"
	c := dialHTTP(t, s).busy(key)
	require.Contains(t, c.send(post("add", key, oneTask)).answer(), reason.AccessDenied)
	require.Contains(t, c.send(post("poll", "", "{}")).answer(), reason.Unauthenticated)
	require.Contains(t, c.send(post("add", "Authorization: Bearer "+admin+"\r\n", oneTask)).answer(), "200 OK")
	require.Contains(t, c.send(post("poll", key, "{}")).answer(), `"json":{"to":"ann"}`)
}

func TestHTTP_aBusyClientThatVanishesEndsItsPoll(t *testing.T) {
	s := start(t, newTinyCore(), nil)
	c := dialHTTP(t, s).busy("").send(post("poll", "", `{"wait":"60s"}`))
	await.True(t, "the poll waits", func() bool { return s.frontend.InFlight() == 1 })
	c.Close()
	await.True(t, "the poll ends", func() bool { return s.frontend.InFlight() == 0 })
	awaitNoMemory(t, s)
}

func TestHTTP_aBusyConnectionIsClosedIfABodyDoesNotCome(t *testing.T) {
	s := start(t, newTinyCore(), func(c *Config) { c.Connections.TransferTimeout = time.Second })
	c := dialHTTP(t, s).busy("").send(strings.TrimSuffix(post("add", "", oneTask), "}"))
	_, err := io.ReadAll(c.in)
	require.NoError(t, err)
	awaitNoMemory(t, s)
}

func TestStop_letsRequestsOfBusyConnectionsFinish(t *testing.T) {
	core := newTinyCore()
	entered, leave := make(chan struct{}), make(chan struct{})
	core.onAdd = func(context.Context) error { close(entered); <-leave; return nil }
	s, stop := startUntil(t, core, nil)
	idle, polling, adding := dialHTTP(t, s).busy(""), dialHTTP(t, s).busy(""), dialHTTP(t, s).busy("")
	polling.send(post("poll", "", `{"wait":"60s"}`))
	adding.send(post("add", "", oneTask))
	<-entered
	await.True(t, "the poll waits", func() bool { return s.frontend.InFlight() == 2 })
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	require.Contains(t, polling.answer(), reason.ShuttingDown)
	idle.requireClosed()
	polling.requireClosed()
	require.Empty(t, stopped)
	close(leave)
	require.Contains(t, adding.answer(), "200 OK close=true")
	require.NoError(t, <-stopped)
}

func TestStop_cutsOffRequestsOfBusyConnectionsAfterTheTimeout(t *testing.T) {
	core := newTinyCore()
	entered, ended := make(chan struct{}), make(chan error, 1)
	core.onAdd = func(ctx context.Context) error { close(entered); <-ctx.Done(); ended <- ctx.Err(); return ctx.Err() }
	s, stop := startUntil(t, core, func(c *Config) { c.ShutdownTimeout = 10 * time.Millisecond })
	dialHTTP(t, s).busy("").send(post("add", "", oneTask))
	<-entered
	require.NoError(t, stop())
	require.ErrorIs(t, <-ended, context.Canceled)
}

// cannedCore answers without allocating.
type cannedCore struct {
	*tinyCore
	added     v1.AddTasksResponse
	polled    v1.PollTasksResponse
	completed v1.CompleteTasksResponse
	extended  v1.ExtendLeasesResponse
}

func (c *cannedCore) AddTasks(context.Context, *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	return &c.added, nil
}

func (c *cannedCore) PollTasks(context.Context, *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	return &c.polled, nil
}

func (c *cannedCore) CompleteTasks(context.Context, *v1.CompleteTasksRequest) (*v1.CompleteTasksResponse, error) {
	return &c.completed, nil
}

func (c *cannedCore) ExtendLeases(context.Context, *v1.ExtendLeasesRequest) (*v1.ExtendLeasesResponse, error) {
	return &c.extended, nil
}

// The budgets cover everything from the socket to the backend and back. They leave a little room for the race detector, under which
// pools lose objects.
func TestHTTP_requestsStayWithinTheirBudgetsOfAllocations(t *testing.T) {
	for items, budgets := range map[int]struct{ add, poll, complete, extend float64 }{
		1:   {21, 19, 18, 19},
		100: {240, 24, 125, 137},
	} {
		core := &cannedCore{tinyCore: newTinyCore()}
		for range items {
			core.added.Results = append(core.added.Results, &v1.AddTasksResponse_Result{Id: "id"})
			core.polled.Tasks = append(core.polled.Tasks, &v1.LeasedTask{Id: "id", Payload: make([]byte, 256), Headers: map[string]string{"a": "b"}})
			core.completed.Results = append(core.completed.Results, &v1.ItemResult{})
			core.extended.Results = append(core.extended.Results, &v1.ExtendLeasesResponse_Result{})
		}
		c := dialHTTP(t, start(t, core, nil)).busy("")
		check := func(verb, body string, budget float64) {
			request, buffer := []byte(post(verb, "Content-Type: application/json\r\n", body)), make([]byte, 1<<20)
			got := testing.AllocsPerRun(50, func() {
				_, err := c.Write(request)
				var answer []byte
				for err == nil && !bytes.HasSuffix(answer, []byte("}\n")) {
					var n int
					n, err = c.Read(buffer[len(answer):])
					answer = buffer[:len(answer)+n]
				}
				if err != nil || !bytes.HasPrefix(answer, []byte("HTTP/1.1 200")) || bytes.Contains(answer, []byte(`"error"`)) {
					t.Fatalf("%s: %v: %s", verb, err, answer)
				}
			})
			if got > budget {
				t.Errorf("%s of %d: %v allocations, but the budget is %v", verb, items, got, budget)
			}
		}
		list := func(name, item string) string {
			return `{"` + name + `":[` + strings.Repeat(item+",", items-1) + item + "]}"
		}
		check("add", list("tasks", `{"id":"01968d5c-1f2a-7b3c-8d4e-5f6a7b8c9d01","kind":"mail","payload":"aGVsbG8="}`), budgets.add)
		check("poll", fmt.Sprintf(`{"identity":"me","maxTasks":%d}`, items), budgets.poll)
		check("complete", list("leaseTokens", `"aGVsbG8="`), budgets.complete)
		check("extend", list("extensions", `{"leaseToken":"aGVsbG8="}`), budgets.extend)
	}
}
