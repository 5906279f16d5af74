package switchyardtest_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

type Mail struct{ To string }

// signUp and mailHandlers are the program under test.
func signUp(ctx context.Context, client *switchyard.Client, address string) error {
	_, err := switchyard.AddJSON(ctx, client, "mail", "welcome", Mail{To: address})
	return err
}

func mailHandlers(client *switchyard.Client) *switchyard.Mux {
	mux := switchyard.NewMux()
	switchyard.Handle(mux, "welcome", func(ctx context.Context, job *switchyard.Job, mail Mail) error {
		switch mail.To {
		case "":
			return switchyard.NotRetryable(errors.New("no address"))
		case "full@example.com":
			return switchyard.RetryAfter(time.Hour, errors.New("the mailbox is full"))
		}
		_, err := client.Add(ctx, "mail", switchyard.Task{Kind: "tips", Payload: job.Payload, Delay: 24 * time.Hour})
		return err
	})
	mux.HandleFunc("tips", func(context.Context, *switchyard.Job) error { return nil })
	return mux
}

func Example() {
	t := newT() // In a test, this is its *testing.T.
	defer t.end()

	yard := switchyardtest.Start(t)
	if err := signUp(t.Context(), yard.Client, "ann@example.com"); err != nil {
		t.Fatalf("sign up: %v", err)
	}
	welcome := yard.RequireAdded(t, "mail", switchyard.Task{Kind: "welcome"})
	fmt.Println("to", switchyardtest.Payload[Mail](t, welcome).To)

	mux := mailHandlers(yard.Client)
	fmt.Println(yard.Drain(t, mux))
	yard.RequireAdded(t, "mail", switchyard.Task{Kind: "tips", Delay: 24 * time.Hour})

	yard.Advance(t, 24*time.Hour)
	fmt.Println(yard.Drain(t, mux))
	// Output:
	// to ann@example.com
	// welcome, attempt 1: completed
	// tips, attempt 1: completed
}

func ExampleServer_Run() {
	t := newT() // In a test, this is its *testing.T.
	defer t.end()

	yard := switchyardtest.Start(t)
	mux := mailHandlers(yard.Client)
	welcome := func(to string) switchyard.Task {
		return switchyard.Task{Kind: "welcome", Payload: switchyardtest.JSON(t, Mail{To: to})}
	}
	yard.Run(t, mux, welcome("")).RequireNotRetryable(t)

	run := yard.Run(t, mux, welcome("full@example.com"))
	run.RequireRetryAfter(t, time.Hour)
	fmt.Println(run.Err, "-", run.Task.State)
	// Output: the mailbox is full - retrying
}

func ExampleSkipDelays() {
	t := newT() // In a test, this is its *testing.T.
	defer t.end()

	yard := switchyardtest.Start(t)
	if err := signUp(t.Context(), yard.Client, "ann@example.com"); err != nil {
		t.Fatalf("sign up: %v", err)
	}
	fmt.Println(yard.Drain(t, mailHandlers(yard.Client), switchyardtest.SkipDelays()))
	// Output:
	// welcome, attempt 1: completed
	// tips, attempt 1: completed
}
