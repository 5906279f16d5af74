package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// A program declares its schedules whenever it starts.
func ExampleSchedules() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	_, err = client.Schedules().Put(ctx, "reports", "annual", switchyard.Schedule{
		Cron:     "30 2 1 JAN *",
		TimeZone: "Europe/Berlin",
		Overlap:  switchyard.OverlapSkip,
		Task:     switchyard.Task{Kind: "report", Payload: []byte("sales")},
	})
	if err != nil {
		log.Fatal(err)
	}
	// There is no need to wait for New Year to try it.
	if _, err := client.Schedules().Run(ctx, "reports", "annual"); err != nil {
		log.Fatal(err)
	}

	mux := switchyard.NewMux()
	mux.HandleFunc("report", func(ctx context.Context, job *switchyard.Job) error {
		name, _ := job.Schedule()
		fmt.Printf("%s report on %s\n", name, job.Payload)
		done()
		return nil
	})
	if err := switchyard.NewWorker(client, "reports", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: annual report on sales
}
