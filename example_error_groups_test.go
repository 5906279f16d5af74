package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

// Errors that differ only in numbers, IDs, addresses and quoted names form a group, which leads to its tasks and their attempts.
func ExampleQueues_ErrorGroups() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, host := range []string{"a.example", "a.example", "b.example"} {
		if _, err := client.Add(ctx, "webhooks", switchyard.Task{Kind: "deliver", Payload: []byte(host), MaxAttempts: 1}); err != nil {
			log.Fatal(err)
		}
		once, done := context.WithCancel(ctx)
		mux := switchyard.NewMux()
		mux.HandleFunc("deliver", func(_ context.Context, job *switchyard.Job) error {
			defer done()
			return fmt.Errorf("dial tcp %s:443: connection refused", job.Payload)
		})
		if err := switchyard.NewWorker(client, "webhooks", mux, switchyard.WorkerOptions{}).Run(once); err != nil {
			log.Fatal(err)
		}
	}

	report, err := client.Queues().ErrorGroups(ctx, "webhooks", switchyard.ErrorGroupOptions{})
	if err != nil {
		log.Fatal(err)
	}
	group := report.Groups[0]
	fmt.Println(group.Dead, "dead,", group.Status+":", group.Text)
	fmt.Println(group.Varied[0].Top)

	task, err := client.Get(ctx, "webhooks", group.SampleID)
	if err != nil {
		log.Fatal(err)
	}
	for _, attempt := range task.Attempts {
		fmt.Println("attempt", attempt.Number, attempt.Outcome+":", attempt.Error)
	}

	if err := client.Queues().ResolveErrorGroup(ctx, "webhooks", group.ID); err != nil {
		log.Fatal(err)
	}
	if report, err = client.Queues().ErrorGroups(ctx, "webhooks", switchyard.ErrorGroupOptions{}); err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(report.Groups), "groups,", report.HiddenTasks, "hidden tasks")
	// Output:
	// 3 dead, failing: dial tcp <address>: connection refused
	// [{a.example:443 2} {b.example:443 1}]
	// attempt 1 failed: dial tcp b.example:443: connection refused
	// 0 groups, 3 hidden tasks
}
