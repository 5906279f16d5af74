// Command hello adds a few tasks and processes them. It is the smallest complete program.
//
// Start a server first (switchyard dev), then run:
//
//	go run ./examples/hello
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/switchyard-dev/switchyard"
)

func main() {
	log.SetFlags(0)
	address := flag.String("address", "127.0.0.1:7480", "where the server listens")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *address); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address string) error {
	client, err := switchyard.Dial(address)
	if err != nil {
		return err
	}
	defer client.Close()

	names := []string{"Ann", "Ben", "Cleo"}
	for _, name := range names {
		result, err := client.Add(ctx, "hello", switchyard.Task{Kind: "greet", Payload: []byte(name)})
		if err != nil {
			return err
		}
		fmt.Printf("added %s for %s\n", result.ID, name)
	}

	// A signal stops the worker gracefully: running handlers finish, and their
	// results reach the server. This one also stops when the three tasks are done.
	ctx, stop := context.WithCancel(ctx)
	var greetings sync.WaitGroup
	greetings.Add(len(names))
	go func() {
		greetings.Wait()
		stop()
	}()

	mux := switchyard.NewMux()
	mux.HandleFunc("greet", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Printf("hello, %s!\n", job.Payload)
		greetings.Done()
		return nil
	})
	return switchyard.NewWorker(client, "hello", mux, switchyard.WorkerOptions{Concurrency: 1}).Run(ctx)
}
