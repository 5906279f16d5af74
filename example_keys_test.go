package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// In an ordered queue, the tasks of one key run one after the other, however many workers there are. To limit a key
// without keeping its order, set KeyConcurrency instead.
func ExampleTask_key() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())

	if _, err := client.Queues().Create(ctx, "accounts", switchyard.QueueConfig{Ordered: true}); err != nil {
		log.Fatal(err)
	}
	if _, err := client.AddMany(ctx, "accounts", []switchyard.Task{
		{Kind: "event", Key: "alice", Payload: []byte("open")},
		{Kind: "event", Key: "alice", Payload: []byte("deposit")},
		{Kind: "event", Key: "alice", Payload: []byte("close")},
	}); err != nil {
		log.Fatal(err)
	}
	mux := switchyard.NewMux()
	mux.HandleFunc("event", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Println(job.Key, string(job.Payload))
		if string(job.Payload) == "close" {
			done()
		}
		return nil
	})
	if err := switchyard.NewWorker(client, "accounts", mux, switchyard.WorkerOptions{Concurrency: 8}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// alice open
	// alice deposit
	// alice close
}
