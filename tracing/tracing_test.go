package tracing_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/tracing"
)

const (
	someTrace  = "0af7651916cd43dd8448eb211c80319c"
	someSpan   = "b7ad6b7169203331"
	someParent = "00-" + someTrace + "-" + someSpan + "-01"
)

func record() (tracing.Options, *tracetest.SpanRecorder) {
	r := tracetest.NewSpanRecorder()
	return tracing.Options{TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(r))}, r
}

func attribute(s sdktrace.ReadOnlySpan, key string) string {
	for _, kv := range s.Attributes() {
		if string(kv.Key) == key {
			return kv.Value.AsString()
		}
	}
	return ""
}

func TestProducer_changesCopiesOfTasksAndKeepsTheirOwnContexts(t *testing.T) {
	o, recorded := record()
	tasks := []switchyard.Task{{}, {Headers: map[string]string{"tenant": "acme"}}, {Headers: map[string]string{"traceparent": someParent}}}
	var sent []switchyard.Task
	_, err := tracing.Producer(o)(func(_ context.Context, _ string, tasks []switchyard.Task) ([]switchyard.AddResult, error) {
		sent = tasks
		return make([]switchyard.AddResult, len(tasks)), nil
	})(t.Context(), "q", tasks)
	require.NoError(t, err)

	span := recorded.Ended()[0]
	parent := fmt.Sprintf("00-%s-%s-01", span.SpanContext().TraceID(), span.SpanContext().SpanID())
	require.Equal(t, map[string]string{"traceparent": parent}, sent[0].Headers)
	require.Equal(t, map[string]string{"traceparent": parent, "tenant": "acme"}, sent[1].Headers)
	require.Equal(t, map[string]string{"traceparent": someParent}, sent[2].Headers)
	require.Len(t, span.Links(), 1)
	require.Equal(t, someSpan, span.Links()[0].SpanContext.SpanID().String())
	require.Nil(t, tasks[0].Headers)
	require.Len(t, tasks[1].Headers, 1)
}

// attempt runs a handler inside of the middleware, and returns the span.
func attempt(t *testing.T, newTraces bool, headers map[string]string, handler func() error) sdktrace.ReadOnlySpan {
	o, recorded := record()
	o.NewTraces = newTraces
	ctx, _ := o.TracerProvider.Tracer("test").Start(t.Context(), "the whole life of the worker")
	var inside trace.SpanContext
	// The outer Recover stands for the worker's own.
	_ = switchyard.Recover()(tracing.Worker(o)(switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		inside = trace.SpanContextFromContext(ctx)
		return handler()
	}))).HandleTask(ctx, &switchyard.Job{Queue: "q", Headers: headers})
	require.Len(t, recorded.Ended(), 1)
	require.Equal(t, recorded.Ended()[0].SpanContext(), inside)
	return recorded.Ended()[0]
}

func TestWorker_continuesTheTraceOrOnlyLinksToIt(t *testing.T) {
	succeed := func() error { return nil }
	for _, newTraces := range []bool{false, true} {
		span := attempt(t, newTraces, map[string]string{"traceparent": someParent}, succeed)
		require.Equal(t, !newTraces, span.SpanContext().TraceID().String() == someTrace)
		require.Equal(t, someSpan, span.Links()[0].SpanContext.SpanID().String())
	}
	for _, headers := range []map[string]string{nil, {"traceparent": "nonsense"}} {
		span := attempt(t, false, headers, succeed)
		require.False(t, span.Parent().IsValid())
		require.Empty(t, span.Links())
	}
}

func TestWorker_marksErrorsAndPanicsButNotSnoozes(t *testing.T) {
	for _, c := range []struct {
		handler            func() error
		outcome, errorType string
	}{
		{func() error { return nil }, "completed", ""},
		{func() error { return switchyard.Snooze(1) }, "released", ""},
		{func() error { return switchyard.NotRetryable(&fs.PathError{Err: errors.New("gone")}) }, "failed", "*errors.errorString"},
		{func() error { panic("boom") }, "failed", "panic"},
	} {
		span := attempt(t, false, nil, c.handler)
		require.Equal(t, c.outcome, attribute(span, "switchyard.task.outcome"))
		require.Equal(t, c.errorType, attribute(span, "error.type"))
		require.Equal(t, c.errorType != "", span.Status().Code == codes.Error)
	}
}
