package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/spanattr"
	"github.com/switchyard-dev/switchyard/internal/base/traceexport"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/matching"
)

// Spans adds to the traces of tasks what only a node knows: how long it took to store them, and how long they waited.
// It begins no traces of its own. A nil *Spans is that of a node without tracing.
type Spans struct {
	provider *traceexport.Provider
	tracer   trace.Tracer
}

// OpenSpans sends spans to a collector. Without an endpoint, it returns nil.
func OpenSpans(endpoint, instance string, logger *slog.Logger) (*Spans, error) {
	if endpoint == "" {
		return nil, nil
	}
	provider, err := traceexport.New(traceexport.Options{
		Endpoint: endpoint, Service: "switchyard", Instance: instance,
		Failed: func(err error) {
			logger.Warn("cannot export spans; dropping them until the collector recovers", "err", err)
		},
	})
	if err != nil {
		return nil, fmt.Errorf("tracing: %w", err)
	}
	return &Spans{provider, spanattr.Tracer(provider)}, nil
}

// flushSpansTime is how long a stopping node tries to send its last spans.
const flushSpansTime = 3 * time.Second

// Close sends the remaining spans.
func (s *Spans) Close() {
	if s != nil {
		s.provider.Close(flushSpansTime)
	}
}

const traceparent = "traceparent"

// sampled returns the context of a task's producer, and whether that records the trace.
func sampled(headers map[string]string) (context.Context, bool) {
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier(headers))
	return ctx, trace.SpanContextFromContext(ctx).IsSampled()
}

func (s *Spans) start(producer context.Context, operation, namespace, queue string, kind trace.SpanKind, at time.Time, more ...attribute.KeyValue) trace.Span {
	attrs := append(spanattr.Operation(operation, spanattr.Text(queue)), spanattr.Namespace.String(spanattr.Text(namespace)))
	_, span := s.tracer.Start(producer, operation+" "+queue, trace.WithSpanKind(kind), trace.WithTimestamp(at), trace.WithAttributes(append(attrs, more...)...))
	return span
}

// onDispatch returns the function for matching.Options.OnDispatch.
func (s *Spans) onDispatch() func(matching.Dispatch) {
	if s == nil {
		return nil
	}
	return func(d matching.Dispatch) {
		producer, ok := sampled(d.Task.GetHeaders())
		if !ok {
			return
		}
		s.start(producer, "wait", d.Partition.Namespace, d.Partition.Queue, trace.SpanKindInternal, d.ReadyAt,
			semconv.MessagingMessageID(d.Task.GetId()), semconv.MessagingDestinationPartitionID(fmt.Sprint(d.Partition.Number)),
			spanattr.Kind.String(spanattr.Text(d.Task.GetKind())), spanattr.Attempt.Int(int(d.Task.GetAttempt())), spanattr.Worker.String(spanattr.Text(d.Worker)),
		).End(trace.WithTimestamp(d.At))
	}
}

// Around returns a backend that records adds.
func (s *Spans) Around(backend frontend.Backend) frontend.Backend {
	if s == nil {
		return backend
	}
	return tracedBackend{backend, s}
}

type tracedBackend struct {
	frontend.Backend
	spans *Spans
}

// tracedAdd is the part of a request that belongs to one span of a producer.
type tracedAdd struct {
	span  trace.Span // nil if the producer does not record its trace
	tasks []int      // indexes into the request
}

// AddTasks records one span for each producer's span in the request. Clients put the tasks of unrelated callers into one
// request, so it is the tasks that have a context and not the request.
func (b tracedBackend) AddTasks(ctx context.Context, req *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	// The backend owns the request, so all that is needed of it is read before.
	adds := map[string]*tracedAdd{}
	for i, t := range req.GetTasks() {
		parent := t.GetHeaders()[traceparent]
		if parent == "" {
			continue
		}
		add := adds[parent]
		if add == nil {
			add = &tracedAdd{}
			adds[parent] = add
			if producer, ok := sampled(t.GetHeaders()); ok {
				add.span = b.spans.start(producer, "store", req.GetNamespace(), req.GetQueue(), trace.SpanKindServer, time.Now())
			}
		}
		add.tasks = append(add.tasks, i)
	}
	resp, err := b.Backend.AddTasks(ctx, req)
	for _, add := range adds {
		if add.span != nil {
			add.end(resp.GetResults(), err)
		}
	}
	return resp, err
}

// end ends the span. It fails if the request has, or any of its own tasks.
func (a *tracedAdd) end(results []*v1.AddTasksResponse_Result, err error) {
	if len(a.tasks) > 1 {
		a.span.SetAttributes(semconv.MessagingBatchMessageCount(len(a.tasks)))
	} else if err == nil {
		a.span.SetAttributes(semconv.MessagingMessageID(spanattr.Text(results[a.tasks[0]].GetId())))
	}
	for i := 0; err == nil && i < len(a.tasks); i++ {
		err = reason.FromItem(results[a.tasks[i]].GetError())
	}
	if err != nil {
		a.span.SetStatus(codes.Error, spanattr.Text(err.Error()))
		a.span.SetAttributes(semconv.ErrorTypeKey.String(cmp.Or(reason.Of(err), "_OTHER")))
	}
	a.span.End()
}
