package switchyard

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// poll fetches tasks until the worker stops. Several of these run at once. l is nil unless the worker has several queues.
func (s *source) poll(ctx context.Context, l *polling.Subscription) {
	w := s.worker
	tries := w.client.attempts("poll queue")
	waits := polling.Wait{Wanted: w.opts.PollWait}
	for {
		o := w.jobs.reserveFor(l)
		if o.tasks == 0 {
			s.completeAlone(o.piggybacked)
			if o.piggybacked == nil {
				return
			}
			continue
		}
		start := time.Now()
		tries.nextPoll()
		var wait time.Duration
		if o.mayWait {
			wait = waits.Next(start)
		}
		if o.piggybacked != nil {
			wait = min(wait, piggybackWait)
		}
		jobs, err := s.fetch(ctx, o.tasks, wait, o.piggybacked)
		end := time.Now()
		waits.Polled(start, end, err)
		if len(jobs) > 0 {
			waits.Served(end)
		}
		w.jobs.piggybacked.enabled.Store(l == nil && len(jobs) > 0 && end.Sub(start) < piggybackWait && w.client.takesPiggybacked())
		if !w.jobs.deliver(l, o.tasks, jobs, end) {
			for i := range jobs {
				w.results.release(&jobs[i])
			}
			return
		}
		if w.jobs.halted.Load() {
			w.releaseWaiting(isInnocent)
		}
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			w.pollErrors.Add(1)
			// The refusal may be about the completions, and then the next poll succeeds.
			if (final(err) && o.piggybacked == nil) || w.client.ctx.Err() != nil {
				tries.end(err)
				s.abort(err)
				return
			}
			w.log.write(slog.LevelWarn, "poll", "cannot poll; retrying", "error", err, "wait", waits.Next(end).Round(time.Millisecond))
		}
		if !tries.polled(ctx, err, len(jobs) == 0 && o.piggybacked == nil && end.Sub(start) < wait/2) {
			return
		}
	}
}

// abort makes Run end with err.
func (s *source) abort(err error) {
	if s.worker.client.ctx.Err() != nil {
		err = ErrClientClosed
	}
	select {
	case s.worker.fatal <- callError(context.Background(), "poll queue", quote(s.queue), err):
	default: // another poll was first
	}
}

// final says whether polling again can only fail again. Only Switchyard can say so: the code of an error without a
// reason may come from any proxy.
func final(err error) bool {
	if reason.Of(err) == "" {
		return false
	}
	switch status.Code(err) {
	case codes.Unauthenticated:
		// A key that lapsed during the poll may have been replaced since. An expired token gets here only if it cannot be.
		lapsed := reason.From(err).Meta()[reason.LapsedKey]
		return lapsed == "" || lapsed == reason.LapsedToken
	case codes.InvalidArgument, codes.NotFound, codes.PermissionDenied, codes.Unimplemented, codes.FailedPrecondition:
		return true
	}
	return false
}

// lastAnswer has a poll that the worker's stop ends wait for its answer: it may bring tasks
// that were leased a moment before. They are handed back, also to a server that is too old to abandon
// polls. gRPC drops such answers.
var lastAnswer = []grpc.CallOption{link.AwaitAnswer{Limit: time.Second}}

// queueSeen is set once a worker has found its queue. If the queue is missing after that, somebody
// has deleted it, and polls must not create it again.
type queueSeen struct{ atomic.Bool }

// polled takes the outcome of a poll.
func (s *queueSeen) polled(err error) {
	if err == nil {
		s.Store(true)
	} else if r := reason.From(err).Reason(); r == reason.NotReady || r == reason.ShuttingDown {
		s.Store(false) // a server that keeps its queues in memory comes back without them
	}
}

// pollKinds decides which polls name the kinds of a worker.
type pollKinds struct {
	fixed []string
	mux   *Mux                      // has the kinds instead, which may change
	only  bool                      // the worker wants no others
	last  atomic.Pointer[time.Time] // when a poll has named them
}

// nameKindsEvery keeps a busy worker from making the server decode the same list thousands of times a second.
const nameKindsEvery = time.Second

func (k *pollKinds) init(handler Handler, o *WorkerOptions) {
	if len(o.Kinds) > 0 {
		k.fixed, k.only = nameable(slices.Clone(o.Kinds)), o.OnlyKinds
		return
	}
	k.mux, _ = handler.(*Mux)
	k.only = !o.AllKinds
}

// nameable returns the kinds if a poll can name them, and otherwise none.
func nameable(kinds []string) []string {
	// A kind that is not UTF-8 would keep the poll from being encoded.
	if !api.PollKindsFit(kinds) || !utf8.ValidString(strings.Join(kinds, " ")) {
		return nil
	}
	return kinds
}

// all returns the kinds that polls can name, which may be none.
func (k *pollKinds) all() []string {
	if k.mux != nil {
		if table := k.mux.ready.Load(); table != nil {
			return table.named
		}
	}
	return k.fixed
}

// due reports whether a poll that begins now is to name the kinds, though it does not depend on them.
func (k *pollKinds) due(now time.Time) bool {
	if last := k.last.Load(); last != nil && now.Sub(*last) < nameKindsEvery {
		return false
	}
	k.last.Store(new(now))
	return true
}

// introduce says in a poll what the worker is, as far as the server can take it. It reports whether that needs a feature.
func (s *source) introduce(request *v1.PollTasksRequest, now time.Time) bool {
	kinds, version := s.kinds.all(), s.worker.opts.Version
	only := s.kinds.only && len(kinds) > 0
	if only || version != "" {
		server := s.worker.client.peekFacts()
		request.OnlyKinds = only && server.has(featureOnlyKinds)
		if server.has(featureErrorParts) {
			request.WorkerVersion = version
		}
	}
	if request.OnlyKinds || len(kinds) > 0 && s.kinds.due(now) {
		request.Kinds = kinds
	}
	return request.OnlyKinds || request.WorkerVersion != ""
}

// fetch makes one poll.
func (s *source) fetch(ctx context.Context, n int, wait time.Duration, piggybacked []ack) ([]Job, error) {
	w := s.worker
	timed := link.WithDeadline(ctx, time.Now().Add(wait+polling.Grace))
	defer timed.Release()
	ctx = timed
	request := &v1.PollTasksRequest{
		Namespace: w.client.opts.namespace,
		Queue:     s.queue,
		Identity:  w.opts.Identity,
		MaxTasks:  int32(max(n, w.opts.TasksPerKey)),
		Wait:      durationpb.New(wait),
		LeaseTime: durationProto(w.opts.LeaseTime),

		Complete:         s.piggybackedProto(piggybacked),
		MaxTasksPerKey:   int32(w.opts.TasksPerKey),
		StickyWorker:     w.opts.Sticky,
		QueueMustExist:   s.seen.Load(),
		Isolates:         true,
		JournalVersion:   api.JournalParallel,
		HeartbeatSeconds: int32(longestSilence / time.Second),
		PollId:           newPollID(),
		AbandonSeconds:   int32(min((wait+polling.Grace+abandonMargin)/time.Second, api.MaxAbandonSeconds)),
	}
	response := pollResponse{now: time.Now, route: s.route, piggybacked: len(piggybacked)}
	start := time.Now()
	needsFeature := s.introduce(request, start)
	err := w.client.invoke(ctx, s.route, v1.TaskService_PollTasks_FullMethodName, request, &response, lastAnswer...)
	if err != nil && needsFeature && w.client.refusedFeature(err) {
		request.OnlyKinds = false
		request.WorkerVersion = ""
		request.Complete = nil
		err = w.client.invoke(ctx, s.route, v1.TaskService_PollTasks_FullMethodName, request, &response, lastAnswer...)
	}
	if err != nil || response.abandon {
		s.abandon(request.PollId)
	}
	s.settlePiggybacked(piggybacked, response.completed)
	s.seen.polled(err)
	if err != nil {
		return nil, err
	}
	w.fetched.Add(int64(len(response.jobs)))
	received := time.Now()
	old := w.pulse.StoodStill(start, received)
	for i := range response.jobs {
		job := &response.jobs[i]
		job.Queue, job.source, job.received = s.queue, s, received.Add(-old)
		job.deadline = received.Add(response.left[i] - old)
		// A timeout can make the lease shorter than the worker has asked for.
		if job.lease = w.opts.LeaseTime; job.lease == 0 || job.Timeout > 0 && response.left[i] < job.lease {
			job.lease = max(response.left[i], time.Millisecond)
		}
		w.noteLease(job.lease)
	}
	if w.opts.TasksPerKey > 1 {
		return linkGroups(response.jobs), nil
	}
	return response.jobs, nil
}
