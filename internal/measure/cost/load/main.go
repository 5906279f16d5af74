// Command load is the client side of `make cost`. It is built against the SDK of each commit that is compared, so it
// is one file and uses only what the first release had.
//
//	load ADDRESS SCENARIO TASKS
//
// It prepares the scenario, prints "ready" and waits for a line. Then it does the work, prints "done" and waits for the
// end of its input. The caller reads its counters during both pauses.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard"
)

const (
	queue     = "cost"
	batchSize = 1000
)

var task = switchyard.Task{Kind: "cost", Payload: make([]byte, 256)}

// scenario says who takes part. Each adder and each worker has its own client, and so its own connection.
type scenario struct {
	adders, batch        int
	workers, concurrency int
	backlog              bool // The tasks are added beforehand.
}

var scenarios = map[string]scenario{
	"caller":  {adders: 1, batch: 1},
	"adders":  {adders: 64, batch: 1},
	"workers": {adders: 8, batch: 1, workers: 64, concurrency: 1},
	"batches": {adders: 1, batch: batchSize},
	"drain":   {workers: 1, concurrency: 64, backlog: true},
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: load ADDRESS SCENARIO TASKS")
	}
	s, ok := scenarios[os.Args[2]]
	tasks, err := strconv.ParseInt(os.Args[3], 10, 64)
	if !ok || err != nil {
		log.Fatalf("no scenario %q with %q tasks", os.Args[2], os.Args[3])
	}
	if err := s.run(os.Args[1], tasks); err != nil {
		log.Fatal(err)
	}
}

func (s scenario) run(address string, tasks int64) error {
	ctx := context.Background()
	clients := make([]*switchyard.Client, s.adders+s.workers)
	for i := range clients {
		client, err := switchyard.Dial(address)
		if err != nil {
			return err
		}
		defer client.Close()
		if _, err := client.Add(ctx, "connect", task); err != nil {
			return err
		}
		clients[i] = client
	}
	if s.backlog {
		if err := add(ctx, clients[0], batchSize, counter(tasks)); err != nil {
			return err
		}
	}
	input := bufio.NewReader(os.Stdin)
	fmt.Println("ready")
	if _, err := input.ReadString('\n'); err != nil {
		return err
	}

	group, ctx := errgroup.WithContext(ctx)
	toAdd, toComplete := counter(tasks), counter(tasks)
	for _, client := range clients[:s.adders] {
		group.Go(func() error { return add(ctx, client, s.batch, toAdd) })
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	mux := switchyard.NewMux()
	mux.HandleFunc(task.Kind, func(context.Context, *switchyard.Job) error {
		if toComplete.Add(-1) == 0 {
			stop()
		}
		return nil
	})
	for _, client := range clients[s.adders:] {
		worker := switchyard.NewWorker(client, queue, mux, switchyard.WorkerOptions{Concurrency: s.concurrency})
		group.Go(func() error { return worker.Run(working) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	fmt.Println("done")
	_, err := io.Copy(io.Discard, input)
	return err
}

func counter(n int64) *atomic.Int64 {
	var c atomic.Int64
	c.Store(n)
	return &c
}

// add adds tasks until none are left.
func add(ctx context.Context, client *switchyard.Client, batch int, left *atomic.Int64) (err error) {
	tasks := make([]switchyard.Task, batch)
	for err == nil && left.Add(-int64(batch)) >= 0 {
		if batch == 1 {
			_, err = client.Add(ctx, queue, task)
			continue
		}
		for i := range tasks {
			tasks[i] = task
		}
		_, err = client.AddMany(ctx, queue, tasks)
	}
	return err
}
