package tracing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/spanattr"
)

// Options configure Producer and Worker. The zero value is ready to use.
type Options struct {
	// TracerProvider records the spans. The default is the global one.
	TracerProvider trace.TracerProvider
	// Propagator writes and reads the headers of tasks. The default is W3C Trace
	// Context, which is also what servers and the command line understand.
	Propagator propagation.TextMapPropagator
	// NewTraces makes a worker begin a trace for each attempt, which is only
	// linked to the producer's. By default an attempt is part of the producer's
	// trace. Set it if tasks run hours after they were added, or if one request
	// adds thousands of them.
	NewTraces bool
}

func (o Options) resolve() (trace.Tracer, propagation.TextMapPropagator) {
	if o.TracerProvider == nil {
		o.TracerProvider = otel.GetTracerProvider()
	}
	// The global propagator does nothing until a program sets it, which would break traces without a word.
	if o.Propagator == nil {
		o.Propagator = propagation.TraceContext{}
	}
	return spanattr.Tracer(o.TracerProvider), o.Propagator
}

// maxLinks bounds the links of a producer's span. OpenTelemetry's SDK keeps as many by default.
const maxLinks = 128

// Producer returns middleware that records a span for each call of Add, AddMany
// and AddSticky, and passes its context on in the headers of the tasks. A task
// whose headers have a context already keeps it, and the span is linked to that.
//
// The caller's tasks are not changed. The new headers count towards the server's
// limits on headers.
func Producer(o Options) switchyard.AddMiddleware {
	tracer, propagator := o.resolve()
	return func(next switchyard.AddFunc) switchyard.AddFunc {
		return func(ctx context.Context, queue string, tasks []switchyard.Task) ([]switchyard.AddResult, error) {
			name := spanattr.Text(queue) // Nobody has checked it yet.
			attrs := append(spanattr.Operation("send", name), semconv.MessagingOperationTypeSend)
			if len(tasks) == 1 {
				attrs = append(attrs, spanattr.Kind.String(spanattr.Text(tasks[0].Kind)), semconv.MessagingMessageBodySize(len(tasks[0].Payload)))
			} else {
				attrs = append(attrs, semconv.MessagingBatchMessageCount(len(tasks)))
			}
			ctx, span := tracer.Start(ctx, "send "+name, trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(attrs...))
			defer span.End()

			results, err := next(ctx, queue, withContext(ctx, propagator, tasks))
			if err != nil {
				fail(span, err)
			} else if len(results) == 1 {
				span.SetAttributes(semconv.MessagingMessageID(results[0].ID))
			}
			return results, err
		}
	}
}

// withContext returns tasks whose headers have the context of the span in ctx.
func withContext(ctx context.Context, propagator propagation.TextMapPropagator, tasks []switchyard.Task) []switchyard.Task {
	fields := propagation.MapCarrier{}
	if propagator.Inject(ctx, fields); len(fields) == 0 {
		return tasks
	}
	tasks = slices.Clone(tasks)
	links := 0
	for i := range tasks {
		t := &tasks[i]
		// Nothing writes to headers from here on, so a million tasks can share one map.
		if len(t.Headers) == 0 {
			t.Headers = fields
			continue
		}
		if own := contextOf(propagator, t.Headers); own.IsValid() {
			if links++; links <= maxLinks {
				trace.SpanFromContext(ctx).AddLink(trace.Link{SpanContext: own})
			}
			continue
		}
		t.Headers = maps.Clone(t.Headers)
		maps.Copy(t.Headers, fields)
	}
	return tasks
}

// contextOf returns the context in the headers of a task. It is not valid if there is none.
func contextOf(propagator propagation.TextMapPropagator, headers map[string]string) trace.SpanContext {
	return trace.SpanContextFromContext(propagator.Extract(context.Background(), propagation.MapCarrier(headers)))
}

// Worker returns middleware that records a span for each attempt. The handler's
// context has that span, so tasks that the handler adds continue the trace. Put
// it first, so that the span includes other middleware.
//
// Errors and panics mark the span as failed. Releasing or snoozing a task does not.
func Worker(o Options) switchyard.Middleware {
	tracer, propagator := o.resolve()
	return func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
			// The context has the values of the one that Run got. A span in there lasts as long as the worker, and must
			// not collect all the tasks that come without a context.
			ctx = propagator.Extract(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), propagation.MapCarrier(job.Headers))
			attrs := append(spanattr.Operation("process", job.Queue), semconv.MessagingOperationTypeProcess,
				semconv.MessagingMessageID(spanattr.Text(job.ID)), semconv.MessagingMessageBodySize(len(job.Payload)),
				spanattr.Kind.String(spanattr.Text(job.Kind)), spanattr.Attempt.Int(job.Attempt))
			opts := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attrs...)}
			if producer := trace.SpanContextFromContext(ctx); producer.IsValid() {
				opts = append(opts, trace.WithLinks(trace.Link{SpanContext: producer}))
			}
			if o.NewTraces {
				opts = append(opts, trace.WithNewRoot())
			}
			ctx, span := tracer.Start(ctx, "process "+job.Queue, opts...)
			// Recovering would take the panic's stack from the worker. End records its value when it is deferred itself.
			if job.EncodesLogsAndErrors() {
				defer func() { span.End() }()
			} else {
				defer span.End()
			}
			returned := false
			defer func() {
				if !returned {
					span.SetAttributes(outcome.String("failed"), semconv.ErrorTypeKey.String("panic"))
					span.SetStatus(codes.Error, "the handler panicked")
				}
			}()

			err := next.HandleTask(ctx, job)
			returned = true
			switch cause := context.Cause(ctx); {
			case errors.Is(cause, switchyard.ErrTaskCancelled):
				span.SetAttributes(outcome.String("cancelled"))
			case errors.Is(cause, switchyard.ErrAttemptTimedOut):
				span.SetAttributes(outcome.String("failed"), semconv.ErrorTypeKey.String(switchyard.FailureTimeout))
				span.SetStatus(codes.Error, cause.Error())
			case err == nil:
				span.SetAttributes(outcome.String("completed"))
			case errors.Is(err, switchyard.ErrRelease):
				span.SetAttributes(outcome.String("released"))
			default:
				span.SetAttributes(outcome.String("failed"))
				if job.EncodesLogsAndErrors() {
					span.SetStatus(codes.Error, "the handler has failed")
					setErrorType(span, err)
				} else {
					fail(span, err)
				}
			}
			return err
		})
	}
}

// outcome is what a handler has asked for. The server may still refuse it, if the lease is lost.
const outcome = attribute.Key("switchyard.task.outcome")

// fail marks a span as failed.
func fail(span trace.Span, err error) {
	span.SetStatus(codes.Error, spanattr.Text(err.Error()))
	setErrorType(span, err)
}

// setErrorType sets an attribute that has to have few values: the type is that of a Failure, the reason if the
// server gave one, and otherwise the Go type of the first cause.
func setErrorType(span trace.Span, err error) {
	if named, ok := errors.AsType[*switchyard.Failure](err); ok && named.Type != "" {
		span.SetAttributes(semconv.ErrorTypeKey.String(spanattr.Text(named.Type)))
		return
	}
	var refused *reason.Error
	if errors.As(err, &refused) {
		span.SetAttributes(semconv.ErrorTypeKey.String(refused.Reason()))
		return
	}
	for cause := err; cause != nil; cause = errors.Unwrap(cause) {
		err = cause
	}
	span.SetAttributes(semconv.ErrorTypeKey.String(fmt.Sprintf("%T", err)))
}
