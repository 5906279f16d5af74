package tracing_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/traceexport"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/otlptest"
	"github.com/switchyard-dev/switchyard/server"
	"github.com/switchyard-dev/switchyard/tracing"
)

// traced is a node, a client and a collector for both.
type traced struct {
	*testing.T
	collector *otlptest.Receiver
	options   tracing.Options
	client    *switchyard.Client
}

func startTraced(t *testing.T) *traced {
	collector := otlptest.Start()
	t.Cleanup(collector.Close)
	c := server.DefaultConfig()
	c.Listen, c.Admin.Shared, c.Memory, c.BucketCount, c.Tracing.Endpoint = "127.0.0.1:0", true, true, 4, collector.URL
	node, err := server.New(c, nil)
	require.NoError(t, err)
	var running errgroup.Group
	running.Go(func() error { return node.Run(t.Context()) })
	t.Cleanup(func() { require.NoError(t, running.Wait()) })

	provider, err := traceexport.New(traceexport.Options{Endpoint: collector.URL, Service: "shop", Failed: func(err error) { t.Log(err) }})
	require.NoError(t, err)
	t.Cleanup(func() { provider.Close(await.Limit) })
	o := tracing.Options{TracerProvider: provider}
	client, err := switchyard.Dial(node.Addr(), switchyard.WithLogger(nil), switchyard.WithAddMiddleware(tracing.Producer(o)))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return &traced{t, collector, o, client}
}

func (t *traced) work(queue string, handler switchyard.HandlerFunc) {
	worker := switchyard.NewWorker(t.client, queue, handler, switchyard.WorkerOptions{Middleware: []switchyard.Middleware{tracing.Worker(t.options)}})
	var running errgroup.Group
	running.Go(func() error { return worker.Run(t.Context()) })
	t.Cleanup(func() { _ = running.Wait() }) // The node stops at the same time.
}

// spans waits for n spans with a name.
func (t *traced) spans(name string, n int) []otlptest.Span {
	t.Helper()
	await.True(t, "the spans "+name, func() bool { return len(t.collector.Spans(name)) >= n })
	require.Len(t, t.collector.Spans(name), n)
	return t.collector.Spans(name)
}

func TestTrace_followsATaskThroughTheNodeAndItsAttempts(test *testing.T) {
	test.Parallel()
	t := startTraced(test)
	ctx, request := t.options.TracerProvider.Tracer("test").Start(t.Context(), "request")
	added, err := t.client.Add(ctx, "mails", switchyard.Task{Kind: "welcome"})
	require.NoError(t, err)
	request.End()
	const backoff = 50 * time.Millisecond
	t.work("mails", func(ctx context.Context, job *switchyard.Job) error {
		if job.Attempt == 1 {
			return switchyard.RetryAfter(backoff, errors.New("no \xff mailbox"))
		}
		_, err := t.client.Add(ctx, "receipts", switchyard.Task{Kind: "receipt"})
		return err
	})

	send, store := t.spans("send mails", 1)[0], t.spans("store mails", 1)[0]
	waits, runs := t.spans("wait mails", 2), t.spans("process mails", 2)
	require.Equal(t, t.spans("request", 1)[0].ID, send.Parent)
	require.Equal(t, otlp.Span_SPAN_KIND_PRODUCER, send.Kind)
	require.Equal(t, map[string]string{
		"messaging.system": "switchyard", "messaging.operation.name": "send", "messaging.operation.type": "send", "messaging.destination.name": "mails",
		"messaging.message.id": added.ID, "messaging.message.body.size": "0", "switchyard.task.kind": "welcome",
	}, send.Attributes)
	for _, s := range []otlptest.Span{store, waits[0], runs[0], waits[1], runs[1]} {
		require.Equal(t, []string{send.Trace, send.ID, added.ID}, []string{s.Trace, s.Parent, s.Attributes["messaging.message.id"]}, s.Name)
	}
	for i, attempt := range []string{"1", "2"} {
		require.Equal(t, "switchyard", waits[i].Service)
		require.Equal(t, attempt, waits[i].Attributes["switchyard.task.attempt"])
		require.Equal(t, attempt, runs[i].Attributes["switchyard.task.attempt"])
		require.Equal(t, otlp.Span_SPAN_KIND_CONSUMER, runs[i].Kind)
		require.Equal(t, []string{send.ID}, runs[i].Links)
	}
	require.True(t, waits[0].Start.Before(send.End) && waits[0].End.After(send.End), "the first wait lasts from the add until there is a worker")
	require.True(t, waits[1].Start.After(waits[0].End), "the second wait does not include the first")
	require.Equal(t, []string{"no \uFFFD mailbox", ""}, []string{runs[0].Error, runs[1].Error})
	require.Equal(t, runs[1].ID, t.spans("send receipts", 1)[0].Parent)
}

func TestNode_recordsEachSampledContextOfARequestWithItsOwnOutcome(test *testing.T) {
	test.Parallel()
	t := startTraced(test)
	with := func(parent string) switchyard.Task {
		return switchyard.Task{Kind: "k", Headers: map[string]string{"traceparent": parent}}
	}
	orphan := with(someParent)
	orphan.After = []switchyard.TaskRef{{Queue: "missing", ID: switchyard.NewID()}}
	_, err := t.client.AddMany(t.Context(), "q", []switchyard.Task{{Kind: "k"}, orphan, {Kind: "k"}, with("00-" + someTrace + "-1111111111111111-00")})
	require.Error(t, err)

	send := t.spans("send q", 1)[0]
	require.NotEmpty(t, send.Error)
	byParent := map[string]otlptest.Span{}
	for _, s := range t.spans("store q", 2) {
		byParent[s.Parent] = s
	}
	require.Equal(t, "2", byParent[send.ID].Attributes["messaging.batch.message_count"])
	require.Empty(t, byParent[send.ID].Error)
	require.NotEmpty(t, byParent[someSpan].Error)

	_, err = t.client.AddSticky(t.Context(), "sticky", "absent", switchyard.Task{Kind: "k"})
	require.Error(t, err)
	require.Equal(t, t.spans("send sticky", 1)[0].Attributes["error.type"], t.spans("store sticky", 1)[0].Attributes["error.type"])
}
