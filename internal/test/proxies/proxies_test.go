package proxies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// lease is short, because a task that is leased as its poll is cut off comes back only when that has run out.
const lease = 3 * time.Second

func forEachProxy(t *testing.T, test func(t *testing.T, s *site, p proxy)) {
	program := currentProgram(t)
	t.Parallel()
	for _, p := range []proxy{nginx, haproxy, caddy} {
		t.Run(p.program, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, program).secure()
			s.startNode()
			test(t, s, p)
		})
	}
}

// worker is one of the SDK.
type worker struct {
	*switchyard.Worker
	t     *testing.T
	seen  sync.Map // payloads
	ended chan struct{}
	err   error
}

func startWorker(t *testing.T, client *switchyard.Client, opts switchyard.WorkerOptions) *worker {
	w := &worker{t: t, ended: make(chan struct{})}
	w.Worker = switchyard.NewWorker(client, "sdk", switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		w.seen.Store(string(job.Payload), true)
		return nil
	}), opts)
	go func() {
		w.err = w.Run(t.Context())
		close(w.ended)
	}()
	t.Cleanup(func() { <-w.ended })
	return w
}

// until waits for something for which the worker has to keep running.
func (w *worker) until(what string, ok func() bool) {
	w.t.Helper()
	await.True(w.t, what, func() bool {
		select {
		case <-w.ended:
			w.t.Fatalf("the worker has ended before %s: %v", what, w.err)
		default:
		}
		return ok()
	})
}

// result waits for the worker to end, and returns why it has.
func (w *worker) result() error {
	select {
	case <-w.ended:
		return w.err
	case <-time.After(await.Limit):
		return errors.New("the worker is still running")
	}
}

func (w *worker) awaitTask(payload string) {
	w.t.Helper()
	w.until("it gets the task", func() bool { _, ok := w.seen.Load(payload); return ok })
}

func add(t *testing.T, client *switchyard.Client, queue, payload string) error {
	_, err := client.Add(t.Context(), queue, switchyard.Task{Kind: "k", Payload: []byte(payload)})
	return err
}

func TestProxy_carriesLargeTasksTheHTTPAPIAndFinalErrors(t *testing.T) {
	forEachProxy(t, func(t *testing.T, s *site, p proxy) {
		s.startProxy(p)
		client := s.dial(s.front)
		w := startWorker(t, client, switchyard.WorkerOptions{})
		var tasks []switchyard.Task
		for i := range 12 {
			tasks = append(tasks, switchyard.Task{Kind: "k", Payload: fmt.Appendf(nil, "%1000000d", i)})
		}
		_, err := client.AddMany(t.Context(), "sdk", tasks)
		require.NoError(t, err)
		w.until("all are completed", func() bool { return w.Stats().Completed == 12 })

		transport := &http.Transport{TLSClientConfig: s.tls.Clone(), ForceAttemptHTTP2: true}
		defer transport.CloseIdleConnections()
		req, err := http.NewRequest(http.MethodPost, "https://"+s.front+"/v1/namespaces/default/queues/sdk/tasks:add",
			strings.NewReader(`{"tasks":[{"kind":"k","payload":"aHR0cA=="}]}`))
		require.NoError(t, err)
		req.Header.Set("Authorization", "Bearer "+s.key)
		resp, err := transport.RoundTrip(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
		w.awaitTask("http")

		w.until("its result is in", func() bool { return w.Stats().Completed == 13 })
		_, err = client.QueueService().DeleteQueue(t.Context(), &v1.DeleteQueueRequest{Queue: "sdk", Force: true})
		require.NoError(t, err)
		require.ErrorIs(t, w.result(), switchyard.ErrQueueNotFound)

		s.key = "swyd_wrong"
		refused := s.command("work", "cli", "--", "cat")
		require.Equal(t, 4, refused.exitCode())
		require.Contains(t, refused.Log(), "UNAUTHENTICATED")
	})
}

// outlastRestart stops the node with a signal, and starts it again once everybody has got the proxy's answer, which has status.
func outlastRestart(t *testing.T, s *site, signal syscall.Signal, status string) {
	client := s.dial(s.front)
	sdk := startWorker(t, client, switchyard.WorkerOptions{LeaseTime: lease})
	cli := s.command("work", "cli", "--lease-time", lease.String(), "--", "cat")
	require.NoError(t, errors.Join(add(t, client, "sdk", "before"), add(t, client, "cli", "before")))
	sdk.awaitTask("before")
	cli.awaitOutput("before")

	_, err := s.node.Stop(signal, await.Limit)
	require.NoError(t, err)
	await.NoError(t, "the proxy answers "+status, func() error {
		_, err := client.QueueService().ListQueues(t.Context(), &v1.ListQueuesRequest{})
		if !strings.Contains(fmt.Sprint(err), status) {
			return fmt.Errorf("the answer is: %v", err)
		}
		return nil
	})
	var refusedAdds atomic.Int64
	producer := s.dial(s.front, onCall(v1.TaskService_AddTasks_FullMethodName, func(err error) {
		if err != nil {
			refusedAdds.Add(1)
		}
	}))
	added := make(chan error, 3)
	for _, queue := range []string{"sdk", "cli", "late"} {
		go func() { added <- add(t, producer, queue, "during") }()
	}
	late := s.command("work", "late", "--poll-wait", "7s", "--", "cat")
	late.awaitOutput("wait=7s")
	failed := sdk.Stats().PollErrors
	sdk.until("all have been refused", func() bool { return sdk.Stats().PollErrors > failed+2 && refusedAdds.Load() >= 3 })

	s.startNode()
	require.NoError(t, errors.Join(<-added, <-added, <-added))
	sdk.awaitTask("during")
	cli.awaitOutput("during")
	late.awaitOutput("during")
}

// onCall reports how the gRPC calls of a method end.
func onCall(name string, ended func(error)) switchyard.DialOption {
	return switchyard.WithGRPC(grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if method == name {
				ended(err)
			}
			return err
		}))
}

func TestProxy_producersAndWorkersOutlastACrashOfTheNode(t *testing.T) {
	forEachProxy(t, func(t *testing.T, s *site, p proxy) {
		s.startProxy(p)
		outlastRestart(t, s, syscall.SIGKILL, p.down)
	})
}

func TestProxy_producersAndWorkersOutlastA404DuringARestart(t *testing.T) {
	forEachProxy(t, func(t *testing.T, s *site, p proxy) {
		s.startProxy(p, p.notFound)
		outlastRestart(t, s, syscall.SIGTERM, "404 (Not Found)")
	})
}

func TestProxy_workersShortenTheirPollsToItsTimeout(t *testing.T) {
	forEachProxy(t, func(t *testing.T, s *site, p proxy) {
		s.startProxy(p, edit{`90s`, "2s"})
		var answered atomic.Bool
		client := s.dial(s.front, onCall(v1.TaskService_PollTasks_FullMethodName, func(err error) {
			answered.CompareAndSwap(false, err == nil)
		}))
		sdk := startWorker(t, client, switchyard.WorkerOptions{LeaseTime: lease})
		cli := s.command("work", "cli", "--lease-time", lease.String(), "--", "cat")
		sdk.until("a poll of the empty queue is answered", answered.Load)
		require.NotZero(t, sdk.Stats().PollErrors)
		cli.awaitOutput("cannot poll")

		require.NoError(t, errors.Join(add(t, client, "sdk", "after"), add(t, client, "cli", "after")))
		sdk.awaitTask("after")
		cli.awaitOutput("after")
	})
}
