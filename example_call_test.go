package switchyard_test

import (
	"context"
	"fmt"
	"log"
	"strings"

	"github.com/switchyard-dev/switchyard"
)

// A call waits for the answer of whichever worker takes it. Unlike a task it is not stored: when nobody answers in
// time, the caller gets an error and decides what to do.
func ExampleClient_Call() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	ctx, done := context.WithCancel(context.Background())
	worker := switchyard.NewCallWorker(client, "texts", func(_ context.Context, call *switchyard.IncomingCall) ([]byte, error) {
		return []byte(strings.ToUpper(string(call.Payload))), nil
	}, switchyard.CallWorkerOptions{})
	stopped := make(chan error, 1)
	go func() { stopped <- worker.Run(ctx) }()

	answer, err := client.Call(ctx, "texts", switchyard.Call{Kind: "upper", Payload: []byte("hello")})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(answer))
	done()
	if err := <-stopped; err != nil {
		log.Fatal(err)
	}
	// Output: HELLO
}
