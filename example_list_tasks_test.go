package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// A filter finds tasks whose IDs are not known.
func ExampleClient_Tasks() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, task := range []switchyard.Task{
		{Kind: "welcome", Payload: []byte("ann"), Headers: map[string]string{"customer": "acme"}},
		{Kind: "reminder", Payload: []byte("bob"), Headers: map[string]string{"customer": "acme"}, Delay: time.Hour},
		{Kind: "reminder", Payload: []byte("eve"), Headers: map[string]string{"customer": "other"}, Delay: time.Hour},
	} {
		if _, err := client.Add(ctx, "mail", task); err != nil {
			log.Fatal(err)
		}
	}

	filter := switchyard.TaskFilter{States: []switchyard.TaskState{switchyard.TaskDelayed}, Headers: map[string]string{"customer": "acme"}}
	for task, err := range client.Tasks(ctx, "mail", filter, switchyard.ListOptions{Payloads: true}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(task.State, task.Kind, string(task.Payload))
	}
	// Output:
	// delayed reminder bob
}

// Each page says how many tasks were looked at, so a long search can show its progress.
func ExampleClient_TaskPage() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()
	for _, kind := range []string{"resize", "resize", "rotate", "resize", "resize"} {
		if _, err := client.Add(ctx, "pictures", switchyard.Task{Kind: kind}); err != nil {
			log.Fatal(err)
		}
	}

	var matched, scanned int64
	for opts := (switchyard.ListOptions{ScanLimit: 2}); ; {
		page, err := client.TaskPage(ctx, "pictures", switchyard.TaskFilter{Kinds: []string{"rotate"}}, opts)
		if err != nil {
			log.Fatal(err)
		}
		matched, scanned = matched+int64(len(page.Tasks)), scanned+page.Scanned
		if opts.PageToken = page.Next; page.Next == "" {
			break
		}
	}
	fmt.Println(matched, "of", scanned)
	// Output:
	// 1 of 5
}
