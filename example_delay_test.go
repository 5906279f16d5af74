package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// A reminder that is sent tomorrow, and is pointless after a week. It is cancelled before that.
func ExampleClient_Cancel() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	reminder, err := client.Add(ctx, "reminders", switchyard.Task{
		Kind: "remind", Payload: []byte("ann@example.com"),
		Delay: 24 * time.Hour, TTL: 7 * 24 * time.Hour,
	})
	if err != nil {
		log.Fatal(err)
	}
	info, err := client.Get(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the reminder is", info.State)

	was, err := client.Cancel(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("cancelled; it was", was)
	// Output:
	// the reminder is delayed
	// cancelled; it was delayed
}
