package switchyard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/switchyard-dev/switchyard/internal/client/worker"
)

// WorkerOptions are the settings of a Worker. Zero values select the defaults.
type WorkerOptions struct {
	// Concurrency is the number of handlers that can run at the same time. The
	// default is 10 per CPU that the process can use (GOMAXPROCS). Handlers that
	// hang or wait for subtasks can exceed it, unless EnforceConcurrency is set.
	Concurrency int
	// LeaseTime is 100 ms to 12 h. The worker extends its leases automatically.
	// The lease time therefore does not limit handlers. It determines how long
	// a task has to wait if its worker dies. By default, each task has its own
	// lease time.
	LeaseTime time.Duration
	// Polls is the number of polls that wait at the server at the same time.
	// The default is 2.
	Polls int
	// PollWait is how long a poll waits for a task: 20 s by default, 60 s at
	// most. Polls wait less while the queue is busy, or a proxy keeps cutting them off.
	PollWait time.Duration
	// Prefetch is the maximum number of tasks that wait in the worker for a
	// handler. By default, the worker fetches as many as its handlers could
	// process within two round trips, but at most 32 per handler and 1000 in
	// total. Slow handlers therefore do not keep tasks from other workers. A
	// negative number turns prefetching off.
	Prefetch int
	// MaxUnacknowledged is the maximum number of results that the server has
	// not acknowledged yet. Handlers wait when it is reached. The default is
	// 10,000.
	MaxUnacknowledged int
	// StopTimeout is how long running handlers may continue after the context
	// of Run has ended. Then their contexts are cancelled. The default is 30 s.
	StopTimeout time.Duration
	// CancelTimeout is how long Run waits for handlers whose context was
	// cancelled. After that, it returns without them. A handler that exceeds its
	// task's timeout by as much no longer counts towards Concurrency, unless
	// EnforceConcurrency is set. The default is 5 s.
	CancelTimeout time.Duration
	// FlushTimeout is how long Run waits at the end until the server has
	// acknowledged the last results. By default it waits for what is left of
	// StopTimeout, and at least for 5 s.
	FlushTimeout time.Duration
	// Middleware wraps the handler. The first one is the outermost.
	Middleware []Middleware
	// OnError is called for each result that the server rejected, and for each
	// lost lease. It can be called by several goroutines at the same time, and
	// must return quickly.
	OnError func(TaskError)
	// OnCancel is called like OnError, for each task that was cancelled while the
	// worker held it. Without it, OnError gets these with ErrTaskCancelled.
	OnCancel func(*Job)
	// Logger is the logger of the worker. The default is the client's logger,
	// which is slog.Default() unless WithLogger sets another. It gets the errors
	// and panics of handlers, connections that cannot be made, and what OnError
	// would get if that is not set. Events that repeat are logged rarely.
	Logger *slog.Logger
	// Identity is the name of this worker. The default is the client's
	// identity.
	Identity string
	// Version is shown with the worker, its attempts and its errors. It has at
	// most 64 bytes. The default is the commit from which the program was built,
	// or else the version of its module.
	Version string
	// Kinds are the kinds that the handler knows, for Queues.Describe and
	// Client.Explain. The worker still gets tasks of all kinds, unless OnlyKinds
	// is set. The default is those of the handler if it is a Mux without a
	// fallback. More than 100 kinds or 2 KiB count as none.
	Kinds []string
	// OnlyKinds leaves the tasks that are not of Kinds to other workers. A Mux
	// without a fallback does that by itself, and AllKinds turns it off, for
	// example for middleware that changes kinds.
	OnlyKinds, AllKinds bool
	// Sticky makes the worker poll only the sticky queue with this name. See
	// Client.AddSticky. To also process the normal queue, run a second worker.
	Sticky string
	// TasksPerKey speeds up ordered queues with few keys: the worker fetches up
	// to so many consecutive tasks of a key at once, whatever Prefetch is. It runs
	// them in order and completes them together. If one does not succeed, it
	// releases the rest. The default is 1, the maximum 1000.
	TasksPerKey int
	// AcceptExpired lets a handler's success complete the task even if its lease
	// has expired, unless the task has been delivered again since.
	AcceptExpired bool
	// StrictOrder makes a worker of NewMultiWorker fetch from a queue only what the
	// queues before it cannot supply.
	StrictOrder bool
	// OnFailure is called like OnError, for each attempt that fails in this worker,
	// also while its handler hangs. It suits error trackers; for work that must
	// follow a task's death, use Task.OnFailure.
	OnFailure func(job *Job, err error)
	// TaskLogs keeps what handlers write through Job.Log, Job.Logger and LogHandler
	// with their tasks. See Client.FollowLog.
	TaskLogs bool
	// DroppedFields says what happens when a task has stored a field that the
	// handler's type no longer has, as after a rename.
	DroppedFields DroppedFields
	// EnforceConcurrency makes Concurrency a hard limit: a handler keeps its slot
	// until it returns, even if it ignores its context or awaits a task of the
	// worker's own queues. Once all handlers have done so for CancelTimeout, the
	// worker releases the tasks that it cannot start, logs an error, and fails
	// Alive until one of them continues.
	EnforceConcurrency bool
}

// TaskError is an error that concerns a task of a worker.
type TaskError struct {
	// Op is "complete", "fail", "release" or "extend".
	Op string
	// Job is the attempt that the error is about. It must not be changed.
	Job *Job
	Err error
}

// Error returns the operation, the task and the error.
func (e TaskError) Error() string {
	if errors.Is(e.Err, ErrTaskCancelled) {
		return fmt.Sprintf("task %s of kind %q was cancelled", e.Job.ID, e.Job.Kind)
	}
	return fmt.Sprintf("%s task %s of kind %q: %v", e.Op, e.Job.ID, e.Job.Kind, e.Err)
}

// Unwrap returns Err.
func (e TaskError) Unwrap() error { return e.Err }

func (o WorkerOptions) withDefaults(c *Client) WorkerOptions {
	setDefault(&o.Concurrency, 10*runtime.GOMAXPROCS(0))
	setDefault(&o.Polls, 2)
	setDefault(&o.PollWait, 20*time.Second)
	setDefault(&o.MaxUnacknowledged, 10_000)
	setDefault(&o.StopTimeout, 30*time.Second)
	setDefault(&o.CancelTimeout, 5*time.Second)
	setDefault(&o.Identity, c.opts.identity)
	setDefault(&o.Version, programVersion())
	if o.Logger == nil {
		o.Logger = c.opts.logger
	}
	return o
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func (o *WorkerOptions) check() error {
	for _, field := range []struct {
		name       string
		value, min int64
	}{
		{"Concurrency", int64(o.Concurrency), 1},
		{"LeaseTime", int64(o.LeaseTime), 0},
		{"TasksPerKey", int64(o.TasksPerKey), 0},
		{"Polls", int64(o.Polls), 1},
		{"PollWait", int64(o.PollWait), 1},
		{"MaxUnacknowledged", int64(o.MaxUnacknowledged), 1},
		{"StopTimeout", int64(o.StopTimeout), 0},
		{"CancelTimeout", int64(o.CancelTimeout), 0},
		{"FlushTimeout", int64(o.FlushTimeout), 0},
	} {
		if field.value < field.min {
			return fmt.Errorf("switchyard: WorkerOptions.%s is %d; it must be at least %d", field.name, field.value, field.min)
		}
	}
	if o.TasksPerKey > worker.MaxPollTasks {
		return fmt.Errorf("switchyard: WorkerOptions.TasksPerKey is %d; it must be at most %d", o.TasksPerKey, worker.MaxPollTasks)
	}
	if len(o.Version) > maxVersion || !utf8.ValidString(o.Version) {
		return fmt.Errorf("switchyard: WorkerOptions.Version is %q; it must be at most %d bytes of UTF-8", o.Version, maxVersion)
	}
	if o.OnlyKinds && (o.AllKinds || len(nameable(o.Kinds)) == 0) {
		return errors.New("switchyard: WorkerOptions.OnlyKinds needs 1 to 100 Kinds with at most 2 KiB in total, and excludes AllKinds")
	}
	return nil
}

// WorkerStats has statistics about a worker. The first group has current
// values. The others count events since Run started.
type WorkerStats struct {
	// Running is the number of running handlers, Waiting of fetched tasks that
	// have not started, Polls of polls that wait at the server, and
	// Unacknowledged of results that the server has not acknowledged.
	Running, Waiting, Polls, Unacknowledged int

	// Fetched is the number of fetched tasks.
	Fetched int64
	// Completed, Failed and Released count results that the server has
	// acknowledged. Released includes snoozed tasks.
	Completed, Failed, Released int64
	// Panics is the number of panics in handlers. They also count as failures.
	Panics int64
	// LeasesLost is the number of leases that were lost while the task was
	// running or waiting.
	LeasesLost int64
	// Errors is the number of results that the server rejected. See OnError.
	Errors int64
	// PollErrors is the number of failed polls.
	PollErrors int64
	// Cancelled is the number of tasks that were cancelled while the worker held
	// them. They count as nothing else.
	Cancelled int64
}

// Worker polls one queue or several, and runs a handler for each task.
type Worker struct {
	client  *Client
	handler Handler
	opts    WorkerOptions
	optsErr error
	worker  *worker.Worker
}

// NewWorker returns a worker for a queue. It does nothing until Run is called.
// The handler is usually a *Mux.
func NewWorker(client *Client, queue string, handler Handler, opts WorkerOptions) *Worker {
	return newWorker(client, []WorkerQueue{{Name: queue}}, handler, opts)
}

func newWorker(client *Client, queues []WorkerQueue, handler Handler, opts WorkerOptions) *Worker {
	opts = opts.withDefaults(client)
	w := &Worker{client: client, handler: wrap(handler, opts.Middleware), opts: opts, optsErr: opts.check()}
	served := make([]worker.Queue, len(queues))
	for i, q := range queues {
		served[i] = worker.Queue(q)
	}
	w.worker = worker.New(&client.rpc, served, program{w}, opts.forWorker(handler))
	expectRequests(w.worker, handler, opts.Kinds)
	return w
}

// Run processes tasks until ctx ends, and then stops gracefully. It stops
// polling and releases tasks that have not started. Running handlers can
// continue for StopTimeout, and then their contexts are cancelled. Finally, Run
// waits until the server has acknowledged all results. It returns nil if
// nothing was left unfinished.
//
// Run retries transient errors, such as a missing connection or an overloaded
// server. It returns before ctx ends only if the server itself says that
// polling cannot succeed, because the queue does not exist or it rejects the
// caller. No answer of a proxy ends it.
//
// Run can be called only once.
func (w *Worker) Run(ctx context.Context) error {
	if w.optsErr != nil {
		return w.optsErr
	}
	return w.worker.Run(ctx)
}

// StopNow makes Run stop without the stop timeout, so the contexts of running
// handlers are cancelled immediately. It does not wait. It can be called at any
// time and more than once.
func (w *Worker) StopNow() { w.worker.StopNow() }

// Stats returns statistics about the worker. It is safe for concurrent use.
func (w *Worker) Stats() WorkerStats { return WorkerStats(w.worker.Stats()) }

// Alive returns an error if the worker has stopped, or is so full of stuck handlers
// that it can start no task. It is for a liveness probe, so it does not depend on
// the server.
func (w *Worker) Alive() error { return cmp.Or(w.worker.Alive(), w.optsErr) }

// maxVersion is the length of the longest version that servers accept.
const maxVersion = 64

// programVersion is the default of WorkerOptions.Version.
var programVersion = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}
	return versionOf(info)
})

func versionOf(info *debug.BuildInfo) string {
	var commit, dirty string
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(12, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "+dirty"
		}
	}
	version := info.Main.Version
	switch {
	case commit != "":
		return commit + dirty
	case version != "(devel)":
		return version[:min(maxVersion, len(version))]
	}
	return ""
}
