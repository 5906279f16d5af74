package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/eventlog"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Options are those of switchyard.WorkerOptions, with their defaults.
type Options struct {
	Concurrency, Polls, Prefetch, MaxUnacknowledged, TasksPerKey  int
	LeaseTime, PollWait, StopTimeout, CancelTimeout, FlushTimeout time.Duration
	Identity, Version, Sticky                                     string
	AcceptExpired, StrictOrder, TaskLogs, EnforceConcurrency      bool
	IgnoreDroppedFields, FailOnDroppedFields                      bool
	Logger                                                        *slog.Logger
	// Kinds returns those that polls can name, which may be none, and may change. OnlyKinds says that the worker wants no others.
	Kinds     func() []string
	OnlyKinds bool
	// These may be nil.
	OnError   func(op string, job View, err error)
	OnCancel  func(job View)
	OnFailure func(job View, err error)
}

// Queue is switchyard.WorkerQueue.
type Queue struct {
	Name   string
	Weight int
}

// Stats is switchyard.WorkerStats.
type Stats struct {
	Running, Waiting, Polls, Unacknowledged                                                 int
	Fetched, Completed, Failed, Released, Panics, LeasesLost, Errors, PollErrors, Cancelled int64
}

// Worker is what runs behind a switchyard.Worker.
type Worker struct {
	client  *rpc.Client
	program Program
	sources []*source
	opts    Options
	log     eventlog.Log
	started atomic.Bool
	// resultsDropped logs that the server cannot store results.
	resultsDropped sync.Once

	jobs     dispatch
	slots    slots
	results  results
	batches  batches
	suspects suspects
	limit    *hardLimit // nil without EnforceConcurrency
	// kept counts the handlers in jobLease.Keep.
	kept atomic.Int64
	// ended and stuck are for Alive.
	ended, stuck atomic.Bool
	// jobsCtx is the parent of the handlers' contexts.
	jobsCtx  context.Context
	stopJobs context.CancelCauseFunc
	handlers sync.WaitGroup
	now      chan struct{} // closed by StopNow
	stopOnce sync.Once
	stopping chan struct{} // closed when no more tasks start
	// fatal gets the error that ends Run.
	fatal chan error
	pulse polling.Pulse
	// shorter pokes the lease renewer when leases became shorter.
	shorter  chan struct{}
	minLease atomic.Int64

	fetched, panics, leasesLost, cancelled, pollErrors atomic.Int64
}

// New returns a worker, which does nothing until Run is called. Only Run needs valid arguments.
func New(client *rpc.Client, queues []Queue, program Program, opts Options) *Worker {
	names, weights := make([]string, len(queues)), make([]int, len(queues))
	for i, q := range queues {
		names[i], weights[i] = q.Name, q.Weight
	}
	w := &Worker{
		client:   client,
		program:  program,
		opts:     opts,
		log:      eventlog.Log{Logger: opts.Logger.With("queue", strings.Join(names, ","))},
		now:      make(chan struct{}),
		stopping: make(chan struct{}),
		batches:  batches{filling: map[batchKey]*taskBatch{}},
		fatal:    make(chan error, 1),
		shorter:  make(chan struct{}, 1),
	}
	if opts.EnforceConcurrency {
		w.limit = newHardLimit(w)
	}
	w.jobs.init(opts)
	w.results.init(w)
	for _, name := range names {
		w.addSource(name)
	}
	if len(queues) > 1 {
		w.jobs.turns = polling.NewTurns(weights, opts.StrictOrder)
	}
	return w
}

// source is one of a worker's queues.
type source struct {
	worker *Worker
	queue  string
	// prefix is the encoded start of each request.
	prefix []byte
	route  *transport.Route
	seen   polling.QueueSeen
	// kindsNamed is when a poll has last named the kinds.
	kindsNamed atomic.Pointer[time.Time]
	// Each queue has its own requests, so that one whose node is down does not hold up the others.
	complete, fail, releases resultQueue
	watch                    leaseWatch
	lostPolls                lostPolls
	// costWarnings has those that were logged.
	costWarnings sync.Map
}

func (w *Worker) addSource(queue string) {
	s := &source{worker: w, queue: queue, route: w.client.NewRoute(), prefix: wire.AppendQueuePrefix(nil, w.client.Namespace, queue)}
	w.results.connect(s)
	w.sources = append(w.sources, s)
}

// Run processes tasks until ctx ends, and then stops gracefully.
func (w *Worker) Run(ctx context.Context) error {
	if !w.started.CompareAndSwap(false, true) {
		return errors.New("switchyard: Worker.Run was called twice")
	}
	defer w.ended.Store(true)
	// A stop is in steps, so none of the parts ends with ctx itself.
	base := context.WithoutCancel(ctx)
	w.jobsCtx, w.stopJobs = context.WithCancelCause(base)
	defer w.stopJobs(taskerr.ErrWorkerStopped)
	pollCtx, stopPolls := context.WithCancel(base)
	defer stopPolls()
	stopResults := w.results.start(base)
	defer stopResults()
	stopRenewer := w.startRenewer()
	defer stopRenewer()

	for range w.opts.Concurrency {
		w.handlers.Add(1)
		go w.serve(w.slots.add(), false)
	}
	var pollers sync.WaitGroup
	pollers.Go(func() { w.log.Watch(pollCtx, w.client.Conn) })
	if turns := w.jobs.turns; turns != nil {
		for i, s := range w.sources {
			pollers.Go(func() { s.poll(pollCtx, turns.Subscriptions[i]) })
		}
	} else {
		for range w.opts.Polls {
			pollers.Go(func() { w.sources[0].poll(pollCtx, nil) })
		}
	}

	var fatal error
	select {
	case <-ctx.Done():
	case <-w.now:
	case fatal = <-w.fatal:
	}

	stoppedAt := time.Now()
	w.jobs.stop()
	close(w.stopping)
	stopPolls()
	pollers.Wait()
	for _, job := range w.jobs.drain() {
		w.results.release(job)
	}
	left := w.awaitHandlers()
	return errors.Join(fatal, left, w.flush(stoppedAt))
}

// StopNow ends the stop timeout.
func (w *Worker) StopNow() { w.stopOnce.Do(func() { close(w.now) }) }

// minFlushTimeout applies without Options.FlushTimeout.
const minFlushTimeout = 5 * time.Second

// flush waits for the last results and the lost polls of a worker whose stop began at stoppedAt.
func (w *Worker) flush(stoppedAt time.Time) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		defer cancel()
		if !pace.Sleep(ctx, cmp.Or(w.opts.FlushTimeout, minFlushTimeout)) || w.opts.FlushTimeout > 0 {
			return
		}
		select {
		case <-ctx.Done():
		case <-w.now:
		case <-time.After(w.opts.StopTimeout - time.Since(stoppedAt)):
		}
	}()
	err := w.results.flush(ctx)
	w.flushLostPolls(ctx)
	return err
}

// awaitHandlers waits for running handlers, first patiently and then with their
// contexts cancelled.
func (w *Worker) awaitHandlers() error {
	done := make(chan struct{})
	go func() {
		w.handlers.Wait()
		close(done)
	}()
	timer := time.NewTimer(w.opts.StopTimeout)
	defer timer.Stop()
	select {
	case <-done:
		return nil
	case <-timer.C:
	case <-w.now:
	}
	w.stopJobs(taskerr.ErrWorkerStopped)
	timer.Reset(w.opts.CancelTimeout)
	select {
	case <-done:
		return nil
	case <-timer.C:
	}
	return fmt.Errorf("switchyard: %d handlers are still running %v after their context was cancelled; other workers get their tasks when the leases expire",
		w.jobs.numbers().running, w.opts.CancelTimeout)
}

// Stats returns statistics about the worker. It is safe for concurrent use.
func (w *Worker) Stats() Stats {
	n := w.jobs.numbers()
	return Stats{
		Running:        n.running,
		Waiting:        n.waiting,
		Polls:          n.polls,
		Unacknowledged: w.results.unacknowledged(),
		Fetched:        w.fetched.Load(),
		Completed:      w.results.completions.Load(),
		Failed:         w.results.failures.Load(),
		Released:       w.results.releases.Load(),
		Panics:         w.panics.Load(),
		LeasesLost:     w.leasesLost.Load(),
		Errors:         w.results.errors.Load(),
		PollErrors:     w.pollErrors.Load(),
		Cancelled:      w.cancelled.Load(),
	}
}

// report tells the hook and the log of something that went wrong with a job.
func (w *Worker) report(op string, job *Job, err error) {
	if _, raw := err.(interface{ GRPCStatus() *status.Status }); raw {
		err = reason.From(err)
	}
	if w.opts.OnError != nil {
		w.opts.OnError(op, job.View, err)
		return
	}
	text := "the server rejected the result of a task"
	if op == "extend" {
		text = "a task's lease was lost"
	}
	w.log.Write(slog.LevelWarn, text, text, "op", op, "id", job.ID(), "kind", job.Kind(), "error", err)
}
