//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const (
	singleAttemptQueue = "single-attempt"
	forcedChanges      = 50
	tasksPerChange     = 2000
)

// startCounter is a handler that counts how often each task starts.
type startCounter struct {
	mu   sync.Mutex
	byID map[string]int
}

func (c *startCounter) HandleTask(ctx context.Context, job *switchyard.Job) error {
	c.mu.Lock()
	c.byID[job.ID]++
	c.mu.Unlock()
	recorded.Pause(ctx, 20*time.Millisecond)
	return nil
}

func (c *startCounter) started() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.byID)
}

// singleAttempts changes the master while polls lease tasks that have only one attempt. Each must run exactly once.
func singleAttempts(r *run) {
	counter := &startCounter{byID: map[string]int{}}
	dead, err := r.workThroughChanges(counter)
	if err != nil {
		r.fault("%v", err)
		return
	}
	repeated := 0
	for _, starts := range counter.byID {
		repeated += min(starts-1, 1)
	}
	const tasks = forcedChanges * tasksPerChange
	unrun := tasks - counter.started()
	r.figures = fmt.Sprintf("of %d tasks with one attempt, %d died, %d never ran and %d ran twice", tasks, dead, unrun, repeated)
	if dead > 0 || unrun > 0 || repeated > 0 {
		r.fault("%s", r.figures)
	}
}

// workThroughChanges returns when all tasks have ended and the workers have stopped.
func (r *run) workThroughChanges(counter *startCounter) (dead int64, err error) {
	clients, err := r.dialEveryWay()
	if err != nil {
		return 0, err
	}
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, stop := context.WithCancel(r.ctx)
	defer stop()
	for _, c := range clients {
		workers.Go(func() {
			if err := switchyard.NewWorker(c, singleAttemptQueue, counter, switchyard.WorkerOptions{Concurrency: 8}).Run(ctx); err != nil {
				r.fault("a worker has ended: %v", err)
			}
		})
	}
	for range forcedChanges {
		if err := r.feed(clients[0], counter); err != nil {
			return 0, err
		}
		if err := r.forceChangeOfMaster(); err != nil {
			return 0, err
		}
	}
	err = r.eventually(3*waitLimit, func() error {
		q, err := clients[0].Queues().Describe(ctx, singleAttemptQueue)
		if err != nil {
			return err
		}
		dead = q.Counts.Dead
		if open := q.Counts.Ready + q.Counts.Leased + q.Counts.Retrying; open > 0 {
			return fmt.Errorf("%d tasks have not ended", open)
		}
		return nil
	})
	return dead, err
}

// dialEveryWay returns two clients of all nodes, one of them with gRPC only, and a client of each node, whose polls are forwarded.
func (r *run) dialEveryWay() (clients []*switchyard.Client, err error) {
	dial := func(target string, opts ...switchyard.DialOption) error {
		c, err := switchyard.Dial(target, append(opts, switchyard.WithLogger(slog.New(slog.DiscardHandler)))...)
		if err == nil {
			r.atExit(c.Close)
			clients = append(clients, c)
		}
		return err
	}
	addresses := addressesOf(r.nodes, clientPort)
	all := strings.Join(addresses, ",")
	err = errors.Join(dial(all), dial(all, switchyard.WithGRPCOnly()))
	for _, address := range addresses {
		err = errors.Join(err, dial(address))
	}
	return clients, err
}

// feed adds the tasks for one change, and returns while the workers are busy with them.
func (r *run) feed(c *switchyard.Client, counter *startCounter) error {
	before := counter.started()
	tasks := slices.Repeat([]switchyard.Task{{Kind: "mail", MaxAttempts: 1}}, tasksPerChange)
	if _, err := c.AddMany(r.ctx, singleAttemptQueue, tasks); err != nil {
		return err
	}
	return await.Poll(r.ctx, waitLimit, 10*time.Millisecond, func() error {
		if counter.started() < before+tasksPerChange/3 {
			return errors.New("the workers get no tasks")
		}
		return nil
	})
}

// forceChangeOfMaster kills, freezes or stops the master until another node has taken over.
func (r *run) forceChangeOfMaster() error {
	old, err := r.awaitMasterAmong(r.nodes)
	if err != nil {
		return err
	}
	resume := func() { r.start(old) }
	switch r.rnd.IntN(4) {
	case 0:
		r.say("%s, the master, stands still", old.name)
		old.freeze()
		resume = old.thaw
	case 1:
		r.say("stop %s, the master", old.name)
		if _, err := old.stop(); err != nil {
			return err
		}
	default:
		r.say("kill %s, the master", old.name)
		old.kill()
	}
	_, err = r.awaitMasterAmong(r.others(old))
	resume()
	return errors.Join(err, old.waitReady(r.ctx, waitLimit))
}

func (r *run) awaitMasterAmong(nodes []*node) (master *node, err error) {
	err = r.eventually(waitLimit, func() error {
		at := slices.IndexFunc(nodes, (*node).isMaster)
		if at < 0 {
			return fmt.Errorf("there is no master among %s", names(nodes))
		}
		master = nodes[at]
		return nil
	})
	return master, err
}
