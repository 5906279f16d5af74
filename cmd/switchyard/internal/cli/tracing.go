package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/switchyard-dev/switchyard/internal/base/traceexport"
	"github.com/switchyard-dev/switchyard/tracing"
)

// TracingVariable names the collector of a command's own spans. It is also that of a node's setting tracing.endpoint.
const TracingVariable = "SWITCHYARD_TRACING_ENDPOINT"

// flushSpansTime is how long a command that is done tries to send its last spans.
const flushSpansTime = 10 * time.Second

// StartTracing returns the options for package tracing, and a function that sends the remaining spans. Without a
// collector no spans are recorded, but contexts still propagate. Export errors go to warnings.
func (a *App) StartTracing(service string, warnings io.Writer) (_ tracing.Options, flush func(), _ error) {
	endpoint := a.Getenv(TracingVariable)
	if endpoint == "" {
		return tracing.Options{TracerProvider: noop.NewTracerProvider()}, func() {}, nil
	}
	provider, err := traceexport.New(traceexport.Options{Endpoint: endpoint, Service: service, Failed: func(err error) {
		fmt.Fprintf(warnings, "switchyard: cannot send spans: %s\n", Printable(err.Error(), Unlimited))
	}})
	if err != nil {
		return tracing.Options{}, nil, Exitf(ExitUsage, "%s: %w", TracingVariable, err)
	}
	return tracing.Options{TracerProvider: provider}, func() { provider.Close(flushSpansTime) }, nil
}

// InheritTrace returns ctx with the span that TRACEPARENT and TRACESTATE name. Invalid values are ignored, as W3C Trace
// Context demands.
func (a *App) InheritTrace(ctx context.Context) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": a.Getenv("TRACEPARENT"), "tracestate": a.Getenv("TRACESTATE")})
}

// TraceEnvironment returns the variables that make a program continue the span of ctx, or nil if there is none.
func TraceEnvironment(ctx context.Context) []string {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return nil
	}
	fields := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, fields)
	return []string{"TRACEPARENT=" + fields["traceparent"], "TRACESTATE=" + fields["tracestate"]}
}
