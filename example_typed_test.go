package switchyard_test

import (
	"context"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

func ExampleHandle() {
	type Greeting struct {
		Name  string `json:"name"`
		Times int    `json:"times"`
	}
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, done := context.WithCancel(context.Background())
	defer done()

	if _, err := switchyard.AddJSON(ctx, client, "greetings", "greet", Greeting{"Ann", 2}); err != nil {
		log.Fatal(err)
	}
	mux := switchyard.NewMux()
	switchyard.Handle(mux, "greet", func(ctx context.Context, job *switchyard.Job, greeting Greeting) error {
		for range greeting.Times {
			fmt.Println("hello,", greeting.Name)
		}
		done()
		return nil
	})
	if err := switchyard.NewWorker(client, "greetings", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output:
	// hello, Ann
	// hello, Ann
}
