package spanattr

import (
	"strings"

	"go.opentelemetry.io/otel/attribute"
	semconv "go.opentelemetry.io/otel/semconv/v1.43.0"
	"go.opentelemetry.io/otel/trace"
)

// Attributes for which the semantic conventions have no name.
const (
	Namespace = attribute.Key("switchyard.namespace")
	Kind      = attribute.Key("switchyard.task.kind")
	Attempt   = attribute.Key("switchyard.task.attempt")
	Worker    = attribute.Key("switchyard.worker")
)

// Tracer returns Switchyard's tracer of a provider.
func Tracer(p trace.TracerProvider) trace.Tracer {
	return p.Tracer("github.com/switchyard-dev/switchyard", trace.WithSchemaURL(semconv.SchemaURL))
}

// Operation returns the attributes that all spans have, with room for more.
func Operation(name, queue string) []attribute.KeyValue {
	return append(make([]attribute.KeyValue, 0, 10),
		semconv.MessagingSystemKey.String("switchyard"), semconv.MessagingOperationName(name), semconv.MessagingDestinationName(queue))
}

// maxText bounds a text in a span, in bytes.
const maxText = 1024

// Text makes a text of any origin fit for a span. One invalid byte would make the exporter fail for a whole batch of
// spans. The result is a copy, because a span outlives the request that its texts may be parts of.
func Text(s string) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), maxText)], "\uFFFD"))
}
