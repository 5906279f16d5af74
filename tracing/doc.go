// Package tracing follows tasks from producers to workers with OpenTelemetry.
//
//	client, err := switchyard.Dial(address, switchyard.WithAddMiddleware(tracing.Producer(tracing.Options{})))
//	worker := switchyard.NewWorker(client, "mails", handler, switchyard.WorkerOptions{
//		Middleware: []switchyard.Middleware{tracing.Worker(tracing.Options{})},
//	})
//
// A producer records a span "send QUEUE" and puts its context into the task's
// header traceparent. A worker records a span "process QUEUE" for each attempt,
// which is linked to the producer's. Names and attributes follow the semantic
// conventions for messaging. docs/tracing.md lists them, together with the spans
// that a server can add.
//
// The package uses only the API of OpenTelemetry; your program chooses the SDK
// and the exporter. Programs that do not import it link no OpenTelemetry at all.
package tracing
