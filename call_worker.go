package switchyard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/eventlog"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// IncomingCall is a call that a worker is handling.
type IncomingCall struct {
	// Queue is the queue of the call, and Kind selects the handler.
	Queue, Kind string
	// Payload and Headers are those that the caller sent.
	Payload []byte
	Headers map[string]string
}

// CallHandler answers calls. It must be safe for concurrent use.
//
// The caller receives the answer, or the text of the error. ctx is cancelled
// when the caller stops waiting. A panic counts as an error.
type CallHandler func(ctx context.Context, call *IncomingCall) ([]byte, error)

// CallWorkerOptions are the settings of a CallWorker. Zero values select the
// defaults.
type CallWorkerOptions struct {
	// Concurrency is the number of handlers that can run at the same time. The
	// default is 10 per CPU that the process can use (GOMAXPROCS).
	Concurrency int
	// PollWait is how long a poll waits for a call: 20 s by default, 60 s at
	// most.
	PollWait time.Duration
	// StopTimeout is how long running handlers may continue after the context
	// of Run has ended. Then their contexts are cancelled. The default is 10 s.
	StopTimeout time.Duration
	// Logger is the logger of the worker. The default is the client's logger.
	Logger *slog.Logger
	// Identity is the name of this worker. The default is the client's
	// identity.
	Identity string
}

// CallWorker answers the calls of a queue. See Client.Call.
type CallWorker struct {
	client  *Client
	queue   string
	handler CallHandler
	opts    CallWorkerOptions
	log     eventlog.Log
	seen    polling.QueueSeen
}

// NewCallWorker returns a CallWorker for a queue. It does nothing until Run is
// called.
func NewCallWorker(client *Client, queue string, handler CallHandler, opts CallWorkerOptions) *CallWorker {
	setDefault(&opts.Concurrency, 10*runtime.GOMAXPROCS(0))
	setDefault(&opts.PollWait, 20*time.Second)
	setDefault(&opts.StopTimeout, 10*time.Second)
	setDefault(&opts.Identity, client.opts.identity)
	if opts.Logger == nil {
		opts.Logger = client.opts.logger
	}
	return &CallWorker{client: client, queue: queue, handler: handler, opts: opts, log: eventlog.Log{Logger: opts.Logger.With("queue", queue)}}
}

// Run answers calls until ctx ends. It then stops polling and waits until all
// running handlers have answered.
//
// Run retries transient errors. It returns early, with an error, only if
// polling cannot succeed. Run can be called again after it has returned.
func (w *CallWorker) Run(ctx context.Context) error {
	if w.opts.Concurrency < 1 || w.opts.PollWait < 0 || w.opts.StopTimeout < 0 {
		return fmt.Errorf("switchyard: invalid call worker options: %+v", w.opts)
	}
	// Running handlers outlive ctx by the stop timeout.
	work, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	defer stop(ErrWorkerStopped)
	timeout := context.AfterFunc(ctx, func() {
		time.AfterFunc(w.opts.StopTimeout, func() { stop(ErrWorkerStopped) })
	})
	defer timeout()

	watching, stopWatching := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { w.log.Watch(watching, w.client.rpc.Conn) })
	defer watcher.Wait()
	defer stopWatching()

	slots := make(chan struct{}, w.opts.Concurrency)
	var handlers sync.WaitGroup
	defer handlers.Wait()
	tries := w.client.rpc.UrgentAttempts("poll for calls of queue")
	waits := polling.Wait{Wanted: w.opts.PollWait}
	for {
		n := takeSlots(ctx, slots)
		if n == 0 {
			return nil
		}
		start := time.Now()
		tries.NextPoll()
		wait := waits.Next(start)
		calls, err := w.poll(ctx, n, wait)
		waits.Polled(start, time.Now(), err)
		for _, call := range calls {
			handlers.Go(func() {
				defer func() { <-slots }()
				w.serve(work, call)
			})
		}
		for range n - len(calls) {
			<-slots
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && (polling.Final(err) || w.client.rpc.Ctx.Err() != nil):
			tries.End(err)
			if w.client.rpc.Ctx.Err() != nil {
				return ErrClientClosed
			}
			return rpc.CallError(ctx, "poll for calls of queue", quote(w.queue), err)
		case err != nil:
			w.log.Write(slog.LevelWarn, "poll", "cannot poll for calls; retrying", "error", err)
		}
		if !tries.Polled(ctx, err, len(calls) == 0 && time.Since(start) < wait/2) {
			return nil
		}
	}
}

// takeSlots waits for a free slot and takes all that are free; 0 when ctx ended.
func takeSlots(ctx context.Context, slots chan struct{}) int {
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return 0
	}
	for n := 1; ; n++ {
		select {
		case slots <- struct{}{}:
			if n+1 == 100 { // as many as one poll should ask for
				return n + 1
			}
		default:
			return n
		}
	}
}

func (w *CallWorker) poll(ctx context.Context, n int, wait time.Duration) ([]*callWithDeadline, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+polling.Grace)
	defer cancel()
	response, err := w.client.calls.PollCalls(ctx, &v1.PollCallsRequest{
		Namespace: w.client.opts.namespace, Queue: w.queue, Identity: w.opts.Identity, MaxCalls: int32(n), Wait: durationpb.New(wait),
		QueueMustExist: w.seen.Load(),
	})
	w.seen.Polled(err)
	if err != nil {
		return nil, err
	}
	received := time.Now()
	calls := make([]*callWithDeadline, len(response.GetCalls()))
	for i, c := range response.GetCalls() {
		left := c.GetDeadline().AsTime().Sub(response.GetServerTime().AsTime())
		calls[i] = &callWithDeadline{c, received.Add(left)}
	}
	return calls, nil
}

// callWithDeadline is a call with its deadline by this process's clock.
type callWithDeadline struct {
	*v1.WaitingCall
	deadline time.Time
}

// serve runs the handler and sends its answer.
func (w *CallWorker) serve(ctx context.Context, c *callWithDeadline) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	answer := &v1.AnswerCallsRequest_Answer{CallToken: c.GetCallToken()}
	payload, err := w.run(ctx, &IncomingCall{Queue: w.queue, Kind: c.GetKind(), Payload: c.GetPayload(), Headers: c.GetHeaders()})
	if answer.Payload = payload; err != nil {
		if answer.Error = err.Error(); answer.Error == "" {
			answer.Error = "the handler failed"
		}
	}
	// The answer may still go out when the handler was cancelled because of a stop.
	sendCtx, stop := context.WithDeadline(context.WithoutCancel(ctx), c.deadline)
	defer stop()
	tries := w.client.rpc.UrgentAttempts("answer call")
	for {
		response, err := w.client.calls.AnswerCalls(sendCtx, &v1.AnswerCallsRequest{
			Namespace: w.client.opts.namespace, Queue: w.queue, Identity: w.opts.Identity, Answers: []*v1.AnswerCallsRequest_Answer{answer},
		})
		if err == nil {
			if err = reason.FromItem(response.GetResults()[0].GetError()); err == nil {
				tries.End(nil)
				return
			}
		}
		if !errclass.Transient(err) || !tries.Again(sendCtx, err) {
			tries.End(err)
			w.log.Write(slog.LevelWarn, "answer", "cannot deliver the answer to a call", "kind", c.GetKind(), "error", err)
			return
		}
	}
}

func (w *CallWorker) run(ctx context.Context, call *IncomingCall) (payload []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			w.log.Write(slog.LevelError, "panic "+call.Kind, "a call handler panicked", "kind", call.Kind, "panic", p, "stack", string(debug.Stack()))
			payload, err = nil, errors.New("the handler panicked")
		}
	}()
	return w.handler(ctx, call)
}
