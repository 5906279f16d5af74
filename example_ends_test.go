package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// A reminder that was planned for tomorrow is sent now.
func ExampleClient_Reschedule() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	reminder, err := client.Add(ctx, "reminders", switchyard.Task{Kind: "remind", Delay: 24 * time.Hour})
	if err != nil {
		log.Fatal(err)
	}
	was, err := client.Reschedule(ctx, "reminders", reminder.ID, time.Time{})
	if err != nil {
		log.Fatal(err)
	}
	info, err := client.Get(ctx, "reminders", reminder.ID)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("it was", was, "and is", info.State)
	// Output: it was delayed and is ready
}
