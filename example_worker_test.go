package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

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
