package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func ExampleClient_AddMany() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	results, err := client.AddMany(context.Background(), "thumbnails", []switchyard.Task{
		{Kind: "resize", Payload: []byte("a.png")},
		{Kind: "", Payload: []byte("b.png")}, // a mistake fails alone
		{Kind: "resize", Payload: []byte("c.png")},
	})
	var batch *switchyard.BatchError
	if errors.As(err, &batch) {
		fmt.Println(batch.Failed, "of", batch.Total, "failed")
	} else if err != nil {
		log.Fatal(err)
	}
	for i, result := range results {
		if result.Err != nil {
			fmt.Println("task", i, "was not added:", switchyard.Reason(result.Err))
		}
	}
	// Output:
	// 1 of 3 failed
	// task 1 was not added: INVALID_KIND
}
