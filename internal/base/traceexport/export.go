package traceexport

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
)

// Options configure a Provider.
type Options struct {
	// Endpoint is the URL of the collector. Without a path, it gets the usual one, /v1/traces.
	Endpoint string
	// Service and Instance say where the spans come from, unless OTEL_SERVICE_NAME or OTEL_RESOURCE_ATTRIBUTES do.
	// Instance may be empty.
	Service, Instance string
	// Failed is called when spans could not be sent, and then not again until some could. Required.
	Failed func(error)
}

// Provider records spans and sends them in the background. Recording never waits for the collector: when too many spans
// are queued, new ones are dropped. It is safe for concurrent use.
type Provider struct {
	*sdktrace.TracerProvider
	exporter *exporter
}

// CheckEndpoint returns an error unless endpoint can be Options.Endpoint.
func CheckEndpoint(endpoint string) error {
	_, err := parse(endpoint)
	return err
}

// parse does not repeat the endpoint in its errors, because it may contain a secret.
func parse(endpoint string) (*url.URL, error) {
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return nil, errors.New("it must be the URL of a collector's OTLP/HTTP port, such as http://127.0.0.1:4318")
	}
	// The exporter would leave these out without a word.
	if u.User != nil || u.RawQuery != "" {
		return nil, errors.New("it must have neither a user nor a query; put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces"
	}
	return u, nil
}

const (
	// sendEvery is how long a span waits for others to share its request.
	sendEvery = time.Second
	// retryFor is how long a batch is offered to a collector that is busy. Later batches wait meanwhile, and so does
	// a command that wants to exit.
	retryFor = 2 * time.Second
)

// New returns a provider. It does not connect yet. Call Close at the end.
func New(o Options) (*Provider, error) {
	u, err := parse(o.Endpoint)
	if err != nil {
		return nil, err
	}
	ctx := context.Background()
	attrs := []attribute.KeyValue{semconv.ServiceName(o.Service)}
	if o.Instance != "" {
		attrs = append(attrs, semconv.ServiceInstanceID(o.Instance))
	}
	origin, err := resource.New(ctx, resource.WithAttributes(attrs...), resource.WithTelemetrySDK(), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	otlp, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()),
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: true, InitialInterval: retryFor / 10, MaxInterval: retryFor, MaxElapsedTime: retryFor}))
	if err != nil {
		return nil, err
	}
	e := &exporter{SpanExporter: otlp, report: o.Failed}
	return &Provider{sdktrace.NewTracerProvider(sdktrace.WithResource(origin), sdktrace.WithBatcher(e, sdktrace.WithBatchTimeout(sendEvery))), e}, nil
}

// Close sends the remaining spans, for at most limit.
func (p *Provider) Close(limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		p.exporter.note(err)
	}
}

// exporter keeps errors from OpenTelemetry's global handler, which would print each of them past the program's log.
type exporter struct {
	sdktrace.SpanExporter
	report  func(error)
	failing atomic.Bool
}

func (e *exporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	e.note(e.SpanExporter.ExportSpans(ctx, spans))
	return nil
}

func (e *exporter) note(err error) {
	if was := e.failing.Swap(err != nil); err != nil && !was {
		e.report(err)
	}
}
