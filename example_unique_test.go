package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// A webhook that arrives twice within an hour is processed once.
func ExampleKeepFirstFor() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	task := switchyard.Task{Kind: "payment", Unique: switchyard.KeepFirstFor("event-7391", time.Hour)}
	first, err := client.Add(ctx, "webhooks", task)
	if err != nil {
		log.Fatal(err)
	}
	second, err := client.Add(ctx, "webhooks", task)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("merged:", second.Merged, "same task:", second.ID == first.ID)
	// Output: merged: true same task: true
}

// Many edits lead to one email, ten minutes after the last edit and at most an hour after the first.
func ExampleDebounce() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	var added switchyard.AddResult
	for _, text := range []string{"draft", "better draft", "final text"} {
		added, err = client.Add(ctx, "emails", switchyard.Task{
			Kind: "page-changed", Payload: []byte(text), Unique: switchyard.Debounce("page/42", 10*time.Minute, time.Hour),
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	task, err := client.Get(ctx, "emails", added.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s: %s\n", task.State, task.Payload)
	// Output: delayed: final text
}
