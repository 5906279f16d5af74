package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/switchyard-dev/switchyard"
)

func ExampleMux_Use() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	if _, err := client.Add(ctx, "jobs", switchyard.Task{Kind: "panics"}); err != nil {
		log.Fatal(err)
	}

	// Logs without times, so that this example's output is always the same.
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey || a.Key == "took" || a.Key == "id" {
				return slog.Attr{}
			}
			if err, ok := a.Value.Any().(*switchyard.PanicError); ok {
				return slog.Any(a.Key, err.Value) // without the stack
			}
			return a
		},
	}))
	count := func(next switchyard.Handler) switchyard.Handler {
		return switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
			fmt.Println("before", job.Kind)
			defer done()
			return next.HandleTask(ctx, job)
		})
	}
	mux := switchyard.NewMux()
	mux.Use(count, switchyard.Logging(logger), switchyard.Recover())
	mux.HandleFunc("panics", func(ctx context.Context, job *switchyard.Job) error { panic("oh no") })
	if err := switchyard.NewWorker(client, "jobs", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// before panics
	// level=WARN msg="task failed" queue=jobs kind=panics attempt=1 error="oh no"
}
