package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
)

func ExampleWorker() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, kind := range []string{"works", "fails once", "is hopeless"} {
		if _, err := client.Add(ctx, "jobs", switchyard.Task{Kind: kind}); err != nil {
			log.Fatal(err)
		}
	}

	var ends sync.WaitGroup
	ends.Add(3)
	mux := switchyard.NewMux()
	mux.HandleFunc("works", func(ctx context.Context, job *switchyard.Job) error {
		defer ends.Done()
		return nil
	})
	mux.HandleFunc("fails once", func(ctx context.Context, job *switchyard.Job) error {
		if job.Attempt == 1 {
			// Without RetryAfter the task waits for the backoff of its retry policy.
			return switchyard.RetryAfter(0, errors.New("the mail server is busy"))
		}
		fmt.Println("last time:", job.LastError)
		ends.Done()
		return nil
	})
	mux.HandleFunc("is hopeless", func(ctx context.Context, job *switchyard.Job) error {
		defer ends.Done()
		return switchyard.NotRetryable(errors.New("no such address"))
	})
	worker := switchyard.NewWorker(client, "jobs", mux, switchyard.WorkerOptions{Concurrency: 8})
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		ends.Wait()
		cancel()
	}()
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}

	// After Run everything is acknowledged.
	stats := worker.Stats()
	fmt.Println("completed:", stats.Completed, "failed attempts:", stats.Failed)
	for task, err := range client.Queues().DeadTasks(context.Background(), "jobs") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("dead:", task.Kind, "-", task.LastError)
	}
	// Output:
	// last time: the mail server is busy
	// completed: 2 failed attempts: 2
	// dead: is hopeless - no such address
}

func ExampleNewMultiWorker() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	mux := switchyard.NewMux()
	mux.HandleFunc("send", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println("sent from", job.Queue)
		return nil
	})
	// While both have tasks, five receipts start for each newsletter.
	queues := []switchyard.WorkerQueue{{Name: "receipts", Weight: 5}, {Name: "newsletters", Weight: 1}}
	go switchyard.NewMultiWorker(client, queues, mux, switchyard.WorkerOptions{Concurrency: 8}).Run(ctx)

	for _, queue := range queues {
		if _, err := client.AddAndAwait(ctx, queue.Name, switchyard.Task{Kind: "send"}); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// sent from receipts
	// sent from newsletters
}

func ExampleBatchHandler() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	for _, amount := range []int{1, 2, 3} {
		if _, err := switchyard.AddJSON(ctx, client, "ledger", "book", amount); err != nil {
			log.Fatal(err)
		}
	}
	mux := switchyard.NewMux()
	mux.Handle("book", switchyard.BatchHandler(switchyard.BatchOptions{Size: 3, Wait: time.Minute},
		func(ctx context.Context, items []*switchyard.BatchItem) error {
			sum := 0
			for _, item := range items {
				amount, err := switchyard.DecodePayload[int](item.Job)
				if err != nil {
					item.Done(err) // fails only this one
					continue
				}
				sum += amount
			}
			fmt.Println("booked", sum, "with one call")
			done()
			return nil
		}))
	if err := switchyard.NewWorker(client, "ledger", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// booked 6 with one call
}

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
