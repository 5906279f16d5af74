package system

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard"
)

const switchyardKind = "bench"

// switchyardQueue is a queue as the Go SDK reaches it.
type switchyardQueue struct {
	server   *SwitchyardServer
	name     string
	shared   bool
	workload Workload
}

func (q *switchyardQueue) Remaining(ctx context.Context) (int64, error) {
	d, err := q.server.client.Queues().Describe(ctx, q.name)
	if err != nil {
		return 0, err
	}
	if d.Counts.Dead > 0 {
		return 0, fmt.Errorf("switchyard: %d tasks are dead", d.Counts.Dead)
	}
	return d.Counts.Ready + d.Counts.Delayed + d.Counts.Retrying + d.Counts.Leased + d.Counts.Held, nil
}

func (q *switchyardQueue) Close(ctx context.Context) error {
	return q.server.client.Queues().Delete(ctx, q.name, true)
}

// connect returns a client and what releases it.
func (q *switchyardQueue) connect() (*switchyard.Client, func() error, error) {
	if q.shared {
		return q.server.client, func() error { return nil }, nil
	}
	c, err := q.server.NewClient()
	if err != nil {
		return nil, nil, err
	}
	return c, c.Close, nil
}

func (q *switchyardQueue) Adder(context.Context) (Adder, error) {
	c, release, err := q.connect()
	return switchyardAdder{c, q.name, q.workload, release}, err
}

type switchyardAdder struct {
	client   *switchyard.Client
	queue    string
	workload Workload
	release  func() error
}

func (a switchyardAdder) Add(ctx context.Context, payload []byte) error {
	_, err := a.client.Add(ctx, a.queue, a.workload.task(payload))
	return err
}

func (a switchyardAdder) AddBatch(ctx context.Context, payloads [][]byte) error {
	tasks := make([]switchyard.Task, len(payloads))
	for i, p := range payloads {
		tasks[i] = a.workload.task(p)
	}
	_, err := a.client.AddMany(ctx, a.queue, tasks)
	return err
}

func (a switchyardAdder) Close() error { return a.release() }

func (q *switchyardQueue) Work(ctx context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	handler := switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		handle(job.Payload)
		q.workload.setResult(job)
		return nil
	})
	clients := workers / perClient
	if q.shared {
		clients = 1
	}
	w := &switchyardWorkers{}
	ctx, w.cancel = context.WithCancel(ctx)
	for range clients {
		c, release, err := q.connect()
		if err != nil {
			return nil, errors.Join(err, w.Stop(ctx))
		}
		worker := switchyard.NewWorker(c, q.name, handler, switchyard.WorkerOptions{
			Concurrency: workers / clients,
			OnError:     func(e switchyard.TaskError) { w.fail(e) },
		})
		w.workers = append(w.workers, worker)
		w.wg.Go(func() { w.fail(errors.Join(worker.Run(ctx), release())) })
	}
	return w, nil
}

// crew is goroutines that work until they are stopped, and the first error among them.
type crew struct {
	wg     sync.WaitGroup
	cancel context.CancelFunc
	failed atomic.Pointer[error]
}

func (c *crew) fail(err error) {
	if err != nil {
		c.failed.CompareAndSwap(nil, &err)
	}
}

func (c *crew) err() error {
	if err := c.failed.Load(); err != nil {
		return *err
	}
	return nil
}

func (c *crew) Stop(context.Context) error {
	c.cancel()
	c.wg.Wait()
	return c.err()
}

type switchyardWorkers struct {
	crew
	workers []*switchyard.Worker
}

// Completed counts what the server has confirmed.
func (w *switchyardWorkers) Completed(context.Context) (n int64, err error) {
	for _, worker := range w.workers {
		n += worker.Stats().Completed
	}
	return n, w.err()
}
