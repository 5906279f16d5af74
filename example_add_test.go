package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func ExampleClient_Add() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	// A task with an id of its own is added once, however often the call is made.
	task := switchyard.Task{ID: switchyard.NewID(), Kind: "invoice", Payload: []byte("4711"), MaxAttempts: 5}
	for range 2 {
		result, err := client.Add(ctx, "billing", task)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("added before:", result.AlreadyAdded)
	}
	info, err := client.Get(ctx, "billing", task.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(info.Kind, "is", info.State)
	// Output:
	// added before: false
	// added before: true
	// invoice is ready
}
