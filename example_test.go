package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func Example() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	_, err = client.Add(context.Background(), "emails", switchyard.Task{Kind: "welcome", Payload: []byte("ann@example.com")})
	if err != nil {
		log.Fatal(err)
	}

	ctx, done := context.WithCancel(context.Background())
	mux := switchyard.NewMux()
	mux.HandleFunc("welcome", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Printf("welcome, %s (attempt %d of %d)\n", job.Payload, job.Attempt, job.MaxAttempts)
		done() // a real worker runs until the process is told to stop
		return nil
	})
	if err := switchyard.NewWorker(client, "emails", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: welcome, ann@example.com (attempt 1 of 25)
}
