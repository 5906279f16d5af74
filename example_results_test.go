package switchyard_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/switchyard-dev/switchyard"
)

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
