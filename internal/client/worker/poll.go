package worker

import (
	"context"
	"log/slog"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// poll fetches tasks until the worker stops. Several of these run at once. l is nil unless the worker has several queues.
func (s *source) poll(ctx context.Context, l *polling.Subscription) {
	w := s.worker
	tries := w.client.UrgentAttempts("poll queue")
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
		tries.NextPoll()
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
		w.jobs.piggybacked.enabled.Store(l == nil && len(jobs) > 0 && end.Sub(start) < piggybackWait && takesPiggybacked(w.client))
		if !w.jobs.deliver(l, o.tasks, jobs, end) {
			for i := range jobs {
				if !jobs[i].removed {
					w.results.release(&jobs[i])
				}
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
			if (polling.Final(err) && o.piggybacked == nil) || w.client.Ctx.Err() != nil {
				tries.End(err)
				s.abort(err)
				return
			}
			w.log.Write(slog.LevelWarn, "poll", "cannot poll; retrying", "error", err, "wait", waits.Next(end).Round(time.Millisecond))
		}
		if !tries.Polled(ctx, err, len(jobs) == 0 && o.piggybacked == nil && end.Sub(start) < wait/2) {
			return
		}
	}
}

// abort makes Run end with err.
func (s *source) abort(err error) {
	if s.worker.client.Ctx.Err() != nil {
		err = rpc.ErrClosed
	}
	select {
	case s.worker.fatal <- rpc.CallError(context.Background(), "poll queue", strconv.Quote(s.queue), err):
	default: // another poll was first
	}
}

// lastAnswer has a poll that the worker's stop ends wait for its answer: it may bring tasks
// that were leased a moment before. They are handed back, also to a server that is too old to abandon
// polls. gRPC drops such answers.
var lastAnswer = []grpc.CallOption{link.AwaitAnswer{Limit: time.Second}}

// nameKindsEvery keeps a busy worker from making the server decode the same list thousands of times a second.
const nameKindsEvery = time.Second

// kindsDue reports whether a poll that begins now is to name the kinds, though it does not depend on them.
func (s *source) kindsDue(now time.Time) bool {
	if last := s.kindsNamed.Load(); last != nil && now.Sub(*last) < nameKindsEvery {
		return false
	}
	s.kindsNamed.Store(new(now))
	return true
}

// introduce says in a poll what the worker is, as far as the server can take it. It reports whether that needs a feature.
func (s *source) introduce(request *v1.PollTasksRequest, now time.Time) bool {
	kinds, version := s.worker.opts.Kinds(), s.worker.opts.Version
	only := s.worker.opts.OnlyKinds && len(kinds) > 0
	if only || version != "" {
		server := s.worker.client.PeekFacts()
		request.OnlyKinds = only && server.MayHave(rpc.FeatureOnlyKinds)
		if server.MayHave(rpc.FeatureErrorParts) {
			request.WorkerVersion = version
		}
	}
	if request.OnlyKinds || len(kinds) > 0 && s.kindsDue(now) {
		request.Kinds = kinds
	}
	return request.OnlyKinds || request.WorkerVersion != ""
}

// pollResponse makes jobs of the tasks of a poll.
type pollResponse struct {
	wire.PollResponse
	source *source
	// jobs have, as their leases, what was left of those when the server answered.
	jobs []Job
}

func (r *pollResponse) DecodeWire(data []byte) error { return r.Decode(data, r) }

func (r *pollResponse) Expect(tasks int) {
	r.jobs = make([]Job, 0, tasks)
	r.source.worker.program.NewViews(r.source.queue, r.jobs[:tasks])
}

func (r *pollResponse) Receive(task wire.LeasedTask, left time.Duration) {
	r.jobs = r.jobs[:len(r.jobs)+1]
	job := &r.jobs[len(r.jobs)-1]
	job.source = r.source
	job.lease = left
	job.take(&task)
}

// fetch makes one poll.
func (s *source) fetch(ctx context.Context, n int, wait time.Duration, piggybacked []ack) ([]Job, error) {
	w := s.worker
	timed := link.WithDeadline(ctx, time.Now().Add(wait+polling.Grace))
	defer timed.Release()
	ctx = timed
	request := &v1.PollTasksRequest{
		Namespace: w.client.Namespace,
		Queue:     s.queue,
		Identity:  w.opts.Identity,
		MaxTasks:  int32(max(n, w.opts.TasksPerKey)),
		Wait:      durationpb.New(wait),
		LeaseTime: wire.Duration(w.opts.LeaseTime),

		Complete:         s.piggybackedProto(piggybacked),
		MaxTasksPerKey:   int32(w.opts.TasksPerKey),
		StickyWorker:     w.opts.Sticky,
		QueueMustExist:   s.seen.Load(),
		Batches:          w.batches.announced(),
		Isolates:         true,
		JournalVersion:   api.JournalParallel,
		HeartbeatSeconds: int32(LongestSilence / time.Second),
		PollId:           newPollID(),
		AbandonSeconds:   int32(min((wait+polling.Grace+abandonMargin)/time.Second, api.MaxAbandonSeconds)),
	}
	response := pollResponse{source: s, PollResponse: wire.PollResponse{Route: s.route, Piggybacked: len(piggybacked)}}
	start := time.Now()
	needsFeature := s.introduce(request, start)
	err := w.client.Invoke(ctx, s.route, v1.TaskService_PollTasks_FullMethodName, request, &response, lastAnswer...)
	if err != nil && needsFeature && w.client.RefusedFeature(err) {
		request.OnlyKinds = false
		request.WorkerVersion = ""
		request.Complete = nil
		err = w.client.Invoke(ctx, s.route, v1.TaskService_PollTasks_FullMethodName, request, &response, lastAnswer...)
	}
	if err != nil || response.Abandon {
		s.abandon(request.PollId)
	}
	s.settlePiggybacked(piggybacked, response.Completed)
	s.seen.Polled(err)
	if err != nil {
		return nil, err
	}
	w.fetched.Add(int64(len(response.jobs)))
	received := time.Now()
	old := w.pulse.StoodStill(start, received)
	for i := range response.jobs {
		job := &response.jobs[i]
		left := job.lease
		job.received = received.Add(-old)
		job.deadline = received.Add(left - old)
		job.lease = w.opts.LeaseTime
		// A timeout can make the lease shorter than the worker has asked for.
		if job.lease == 0 || job.timeout > 0 && left < job.lease {
			job.lease = max(left, time.Millisecond)
		}
		w.noteLease(job.lease)
	}
	if linkRequests(response.jobs) {
		w.jobs.stopPrefetch(received)
	}
	if w.opts.TasksPerKey > 1 {
		linkGroups(response.jobs)
	}
	return response.jobs, nil
}
