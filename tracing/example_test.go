package tracing_test

import (
	"context"
	"log"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/tracing"
)

// A producer and a worker whose spans go to the collector that
// OTEL_EXPORTER_OTLP_ENDPOINT names.
func Example() {
	ctx := context.Background()
	exporter, err := otlptracehttp.New(ctx)
	if err != nil {
		log.Fatal(err)
	}
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter))
	defer provider.Shutdown(ctx)
	options := tracing.Options{TracerProvider: provider}

	client, err := switchyard.Dial("127.0.0.1:7480", switchyard.WithAddMiddleware(tracing.Producer(options)))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Add(ctx, "mails", switchyard.Task{Kind: "welcome"}); err != nil {
		log.Fatal(err)
	}

	send := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		_, span := provider.Tracer("mailer").Start(ctx, "render") // a child of "process mails"
		defer span.End()
		return nil
	})
	worker := switchyard.NewWorker(client, "mails", send, switchyard.WorkerOptions{
		Middleware: []switchyard.Middleware{tracing.Worker(options)},
	})
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
