package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
)

// uploadWorker is a program for scripts. It runs the tasks of q with steps, which "switchyard work" cannot.
func uploadWorker() {
	client, err := switchyard.Dial(os.Getenv("SWITCHYARD_ADDRESS"))
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(switchyard.NewWorker(client, "q", switchyard.HandlerFunc(upload), switchyard.WorkerOptions{}).Run(context.Background()))
}

func upload(ctx context.Context, _ *switchyard.Job) error {
	if _, err := steps.Run(ctx, "scan\u202e", func(context.Context) (string, error) { return "clean", nil }); err != nil {
		return err
	}
	if _, _, err := steps.Receive[bool](ctx, "review.q", time.Hour); err != nil {
		return err
	}
	var children []switchyard.Task
	for i := range 12 {
		children = append(children, switchyard.Task{Kind: "resize", Payload: fmt.Append(nil, i)})
	}
	_, err := steps.Gather[any](ctx, "sizes", "sizes", children...)
	return err
}
