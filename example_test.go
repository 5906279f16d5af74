package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/switchyard-dev/switchyard"
)

func Example() {
	address := exampleServer()
	client, err := switchyard.Dial(address)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	_, err = client.Add(context.Background(), "emails", switchyard.Task{Kind: "welcome", Payload: []byte("ann@example.com")})
	if err != nil {
		log.Fatal(err)
	}

	ctx, done := context.WithCancel(context.Background())
	mux := switchyard.NewMux()
	mux.HandleFunc("welcome", func(ctx context.Context, job *switchyard.Job) error {
		fmt.Printf("welcome, %s (attempt %d of %d)\n", job.Payload, job.Attempt, job.MaxAttempts)
		done() // a real worker runs until the process is told to stop
		return nil
	})
	if err := switchyard.NewWorker(client, "emails", mux, switchyard.WorkerOptions{}).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: welcome, ann@example.com (attempt 1 of 25)
}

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

func ExampleHandleResult() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "invert", func(ctx context.Context, job *switchyard.Job, x float64) (float64, error) {
		if x == 0 {
			return 0, switchyard.NotRetryable(&switchyard.Failure{Type: "DivisionByZero", Message: "0 has no inverse"})
		}
		return 1 / x, nil
	})
	go switchyard.NewWorker(client, "math", mux, switchyard.WorkerOptions{}).Run(ctx)

	for _, x := range []float64{4, 0} {
		inverse, err := switchyard.AddAndAwaitJSON[float64](ctx, client, "math", "invert", x)
		if failed, ok := errors.AsType[*switchyard.TaskFailed](err); ok {
			fmt.Println(failed.Task.State, failed.Type)
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		fmt.Println(inverse)
	}
	// Output:
	// 0.25
	// dead DivisionByZero
}

func ExampleSaveCheckpoint() {
	client, err := switchyard.Dial(exampleServer())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	const pages = 3
	export := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		page, err := switchyard.LoadCheckpoint[int](job)
		for ; page < pages && err == nil; page++ {
			if page == 2 && job.Attempt == 1 {
				return switchyard.RetryAfter(0, errors.New("the connection was lost"))
			}
			job.SetProgress(float64(page)/pages, "exporting")
			fmt.Println("attempt", job.Attempt, "exports page", page)
			err = switchyard.SaveCheckpoint(ctx, job, page+1)
		}
		return err
	})
	go switchyard.NewWorker(client, "exports", export, switchyard.WorkerOptions{}).Run(ctx)

	_, err = client.AddAndAwait(ctx, "exports", switchyard.Task{Kind: "export"},
		switchyard.OnProgress(func(_ switchyard.TaskRef, p switchyard.Progress) { log.Printf("%s: %.0f%%", p.Text, 100*p.Fraction) }))
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// attempt 1 exports page 0
	// attempt 1 exports page 1
	// attempt 2 exports page 2
}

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

// exampleServers starts the process that runs the servers, and returns its input and output. Importing
// the server instead would add its dependencies to the go.sum of every program that uses this package.
var exampleServers = sync.OnceValues(func() (io.Writer, io.Reader) {
	cmd := exec.Command("go", "run", "./internal/test/sdk/exampleserver")
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		log.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		log.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		log.Fatal(err)
	}
	return in, out
})

// exampleServer returns the address of a new, empty server, which runs until the tests end.
func exampleServer() (address string) {
	in, out := exampleServers()
	fmt.Fprintln(in)
	if _, err := fmt.Fscanln(out, &address); err != nil {
		log.Fatal("cannot start a server for the example: ", err)
	}
	return address
}
