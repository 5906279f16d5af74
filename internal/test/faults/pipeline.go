//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/steps"
)

// The workers of the scenario "steps". They are processes of this program, so that they can be killed.

const (
	runsQueue, partsQueue = "runs", "parts"
	// workerVariable has the addresses of the nodes for such a worker. It writes its history to standard output.
	workerVariable = "FAULTS_PIPELINE_WORKER"
)

var signalNames = []string{"early", "late"}

func witness(to io.Writer, e history.RunEvent) {
	e.At = cmp.Or(e.At, time.Now().UnixNano())
	line, _ := json.Marshal(e)
	fmt.Fprintf(to, "\n%s\n", line) // A kill may have cut off the line before.
}

func workOnPipelines(addresses string) error {
	client, err := switchyard.Dial(addresses)
	if err != nil {
		return err
	}
	mux := switchyard.NewMux()
	switchyard.HandleResult(mux, "pipeline", pipeline)
	switchyard.HandleResult(mux, "part", func(_ context.Context, job *switchyard.Job, e history.RunEvent) (string, error) {
		e.Value = job.ID
		witness(os.Stdout, e)
		return job.ID, nil
	})
	ended := make(chan error)
	for _, queue := range []string{runsQueue, partsQueue} {
		go func() {
			ended <- switchyard.NewWorker(client, queue, mux, switchyard.WorkerOptions{Concurrency: 32, TaskLogs: true}).Run(context.Background())
		}()
	}
	return <-ended
}

// pipeline returns the signals that it has received. It need not check errors, because after one all steps return at once, and its
// result is ignored.
func pipeline(ctx context.Context, job *switchyard.Job, _ any) (map[string]string, error) {
	began := time.Now().UnixNano()
	received := map[string]string{}
	passed := func(op history.RunOp, name, value string, err error) {
		if err == nil {
			witness(os.Stdout, history.RunEvent{Op: op, Task: job.ID, Name: name, Value: value})
		}
	}
	work := func(name string) {
		value, err := steps.Run(ctx, name, func(context.Context) (string, error) {
			if rand.IntN(20) == 0 {
				job.Log(slog.LevelWarn, "bad luck")
				return "", errors.New("bad luck")
			}
			value := switchyard.NewID()
			witness(os.Stdout, history.RunEvent{Op: history.StepRan, Task: job.ID, Name: name, Value: value, At: began})
			return value, nil
		})
		passed(history.StepReturned, name, value, err)
	}
	part := func(name string) switchyard.Task {
		task, _ := switchyard.NewTask("part", history.RunEvent{Op: history.ChildRan, Task: job.ID, Name: name})
		return task
	}
	work("scan")
	var beside sync.WaitGroup
	beside.Go(func() { work("beside") })
	_ = steps.Sleep(ctx, "nap", time.Duration(rand.IntN(1000))*time.Millisecond)
	beside.Wait()
	ids, err := steps.Gather[string](ctx, "parts", partsQueue, part("0"), part("1"))
	for i, id := range ids {
		passed(history.ChildStarted, fmt.Sprint(i), id, nil)
	}
	for _, name := range signalNames {
		received[name], _, _ = steps.Receive[string](ctx, name, steps.NoTimeout)
	}
	note, refused := steps.Add(ctx, "note", runsQueue, part("note"))
	passed(history.ChildStarted, "note", note.ID, refused)
	work("publish")
	return received, err
}
