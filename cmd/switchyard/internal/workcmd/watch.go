package workcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

const (
	// idleInterval is how often --exit-when-empty checks the queue while no command is running.
	idleInterval = 100 * time.Millisecond
	// busyInterval is how often the progress line's counts are fetched.
	busyInterval = time.Second
	// awayLimit is how long --exit-when-empty waits for an unreachable server: enough for a restart, but not forever.
	awayLimit = time.Minute
	// heldLimit is how long --exit-when-empty waits if only held tasks are left. They become ready a moment after what they
	// wait for has ended. But they may also wait for another queue or behind a dead task, which this worker cannot change.
	heldLimit = 2 * time.Second
)

// queueWatch monitors the counts of the worker's queues.
type queueWatch struct {
	client  *switchyard.Client
	queues  []string
	command func(name string, args ...string) string // suggests one
	timeout time.Duration
	retries bool     // delayed tasks count as work
	kinds   []string // if set, other tasks do not count as work
	handler *taskHandler
	out     io.Writer
	told    map[string]string // the last explanation printed for each queue
}

// explain prints, once, why the worker gets no tasks although some are ready.
func (w *queueWatch) explain(queue string, d *v1.DescribeQueueResponse) {
	why := ""
	switch {
	case d.GetCounts().GetReady() == 0 || w.handler.running.Load() > 0:
	case d.GetQueue().GetPaused():
		why = fmt.Sprintf("queue %s is paused; to resume it: %s", queue, w.command("queue resume", queue))
	case d.GetStats().GetRateLimited():
		why = fmt.Sprintf("queue %s is at its rate limit", queue)
	case d.GetStats().GetConcurrencyLimited():
		why = fmt.Sprintf("queue %s is at its concurrency limit", queue)
	}
	if why != "" && why != w.told[queue] {
		fmt.Fprintln(w.out, why)
		w.told[queue] = why
	}
}

// counts fetches the sums of the queues' counts. A missing queue is empty.
func (w *queueWatch) counts(ctx context.Context) (*v1.QueueCounts, error) {
	sum := &v1.QueueCounts{}
	for _, queue := range w.queues {
		call, cancel := context.WithTimeout(ctx, w.timeout)
		d, err := w.client.QueueService().DescribeQueue(call, &v1.DescribeQueueRequest{Namespace: w.client.Namespace(), Queue: queue})
		if cancel(); err != nil && reason.Of(err) != reason.QueueNotFound {
			return nil, err
		}
		w.explain(queue, d)
		n := d.GetCounts()
		sum.Ready += n.GetReady()
		sum.Leased += n.GetLeased()
		sum.Delayed += n.GetDelayed()
		sum.Retrying += n.GetRetrying()
		sum.Held += n.GetHeld()
	}
	w.handler.left.Store(sum.Ready)
	return sum, nil
}

// ownCounts is counts for the worker's kinds. The server has no such counts, so it searches, up to the first task that is work.
func (w *queueWatch) ownCounts(ctx context.Context) (*v1.QueueCounts, error) {
	n, err := w.counts(ctx)
	if err != nil || w.kinds == nil {
		return n, err
	}
	n = &v1.QueueCounts{}
	counters := map[switchyard.TaskState]*int64{
		switchyard.TaskReady: &n.Ready, switchyard.TaskLeased: &n.Leased, switchyard.TaskDelayed: &n.Delayed,
		switchyard.TaskRetrying: &n.Retrying, switchyard.TaskHeld: &n.Held,
	}
	filter := switchyard.TaskFilter{Kinds: w.kinds, States: slices.Sorted(maps.Keys(counters))}
	for _, queue := range w.queues {
		for task, err := range w.client.Tasks(ctx, queue, filter, switchyard.ListOptions{}) {
			if reason.Of(err) == reason.QueueNotFound {
				break
			} else if err != nil {
				return nil, err
			}
			if count := counters[task.State]; count != nil {
				*count++
			}
			if w.hasWork(n) {
				return n, nil
			}
		}
	}
	return n, nil
}

func (w *queueWatch) hasWork(n *v1.QueueCounts) bool {
	return n.GetReady()+n.GetLeased() > 0 || w.retries && n.GetDelayed()+n.GetRetrying() > 0
}

// untilEmpty waits until the queue is empty and returns its last counts, or nil if ctx ends first. It waits up to
// awayLimit for an unreachable server, but not for a failed store, which does not recover by itself.
func (w *queueWatch) untilEmpty(ctx context.Context) (*v1.QueueCounts, error) {
	tick := time.NewTicker(idleInterval)
	defer tick.Stop()
	answered, active := time.Now(), time.Now()
	var held int64
	for last := (time.Time{}); ; {
		// While a command runs, its task is leased: there is no need to ask for
		// more than the progress line.
		if w.handler.running.Load() == 0 || time.Since(last) >= busyInterval {
			last = time.Now()
			started, running := w.handler.started.Load(), w.handler.running.Load()
			n, err := w.ownCounts(ctx)
			switch {
			case ctx.Err() != nil:
				return nil, nil
			case err == nil:
				answered = last
			case reason.Of(err) == reason.AccessDenied:
				return nil, cli.Exitf(cli.ExitRefused, `--exit-when-empty needs the "read" right to count the tasks: %w`, reason.From(err))
			case reason.Of(err) != "" && cli.CodeOf(reason.From(err).Code()) != cli.ExitUnavailable, reason.Of(err) == reason.StorageFailed,
				time.Since(answered) > awayLimit:
				return nil, err
			}
			idle := err == nil && !w.hasWork(n)
			// A command that ran meanwhile may have added a task to a queue, or a part of one, that had been counted already.
			if (len(w.queues) > 1 || w.kinds != nil) && (running > 0 || w.handler.started.Load() != started) {
				idle = false
			}
			if !idle || n.GetHeld() != held {
				active, held = time.Now(), n.GetHeld()
			}
			if idle && (held == 0 || last.Sub(active) >= heldLimit) {
				return n, nil
			}
		}
		select {
		case <-ctx.Done():
			return nil, nil
		case <-tick.C:
		}
	}
}

// untilDone keeps the counts of the progress line fresh until ctx ends.
func (w *queueWatch) untilDone(ctx context.Context) {
	tick := time.NewTicker(busyInterval)
	defer tick.Stop()
	for {
		_, _ = w.counts(ctx) // the worker reports connection errors
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
