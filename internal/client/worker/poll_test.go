package worker

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

// leasing answers each poll at once with a task, whose lease the first result ends.
type leasing struct {
	grpc.ClientConnInterface
	lease time.Duration
	// delay, if it is set, holds up the answer to a poll.
	delay func()
	// outage is how many requests with results fail first.
	outage int
	ended  bool
}

func (l *leasing) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	var answer proto.Message
	_, isPoll := reply.(*pollResponse)
	switch {
	case isPoll:
		now := time.Now()
		answer = &v1.PollTasksResponse{ServerTime: timestamppb.New(now), Tasks: []*v1.LeasedTask{{Id: "a", LeaseDeadline: timestamppb.New(now.Add(l.lease))}}}
		if l.delay != nil {
			l.delay()
		}
	case l.outage > 0:
		l.outage--
		return status.Error(codes.Unavailable, "gone")
	case l.ended:
		lost := &v1.ItemError{Code: int32(reason.Code(reason.LeaseLost)), Reason: reason.LeaseLost}
		answer = &v1.CompleteTasksResponse{Results: []*v1.ItemResult{{Error: lost}}}
	default:
		l.ended = true
		answer = &v1.CompleteTasksResponse{Results: []*v1.ItemResult{{}}}
	}
	data, err := proto.Marshal(answer)
	if err != nil {
		return err
	}
	return reply.(wire.Response).DecodeWire(data)
}

// idle is the program and the view of a worker that runs no handler.
type idle struct {
	Program
	View
}

func (idle) Fill(wire.LeasedTask) {}

func (idle) NewViews(_ string, jobs []Job) {
	for i := range jobs {
		jobs[i].View = idle{}
	}
}

// newTestWorker returns a worker of which only the part runs that sends results.
func newTestWorker(t *testing.T, server *leasing) *Worker {
	quiet := slog.New(slog.DiscardHandler)
	options := rpc.Options{Logger: quiet, Timeout: time.Minute, MaxMessage: 1 << 20, Backoff: retry.Doubling(time.Millisecond, time.Second)}
	client := &rpc.Client{Options: options, Hot: server, Ctx: t.Context()}
	w := New(client, []Queue{{Name: "q"}}, idle{}, Options{Concurrency: 1, Polls: 1, MaxUnacknowledged: 10, Logger: quiet, Kinds: func() []string { return nil }})
	t.Cleanup(w.results.start(t.Context()))
	return w
}

// fetchOverdue returns a job whose lease seems to have ended a minute ago.
func fetchOverdue(t *testing.T, w *Worker) *Job {
	jobs, err := w.sources[0].fetch(t.Context(), 1, time.Second, nil)
	require.NoError(t, err)
	require.Len(t, jobs, 1)
	jobs[0].deadline = time.Now().Add(-time.Minute)
	return &jobs[0]
}

// The lease renewer does not run in these tests: its beats are made by hand, and are missing while the process is frozen.
func TestWorker_frozenDuringAPollStartsNoTaskWhoseLeaseIsOver(t *testing.T) {
	for name, test := range map[string]struct {
		lease  time.Duration
		delay  func(beat func())
		starts bool
	}{
		"not frozen":                   {30 * time.Second, func(beat func()) { time.Sleep(100 * time.Millisecond) }, true},
		"for less than the lease":      {30 * time.Second, func(beat func()) { time.Sleep(20 * time.Second) }, true},
		"for longer":                   {30 * time.Second, func(beat func()) { time.Sleep(31 * time.Second) }, false},
		"the keeper woke first":        {30 * time.Second, func(beat func()) { time.Sleep(31 * time.Second); beat(); time.Sleep(time.Millisecond) }, false},
		"and again just after it woke": {30 * time.Second, func(beat func()) { time.Sleep(31 * time.Second); beat(); time.Sleep(4 * time.Second); beat() }, false},
		"a short lease":                {time.Second, func(beat func()) { time.Sleep(1500 * time.Millisecond) }, false},
		"the shortest lease":           {shortestLease, func(beat func()) { time.Sleep(shortestLease) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				server := &leasing{lease: test.lease}
				w := newTestWorker(t, server)
				w.noteLease(test.lease) // by an earlier poll
				beat := func() { w.pulse.Beat(time.Now(), w.keepInterval()) }
				server.delay = func() { test.delay(beat) }
				beat()
				n := w.jobs.reserve().tasks
				jobs, err := w.sources[0].fetch(t.Context(), n, time.Second, nil)
				if err != nil || len(jobs) != 1 {
					t.Fatalf("%d tasks, error %v", len(jobs), err)
				}
				w.jobs.deliver(nil, n, jobs, time.Now())
				job, late := w.jobs.take(time.Now())
				if started := job != nil; started != test.starts || len(late) == 0 != test.starts {
					t.Errorf("started: %v, late: %d", started, len(late))
				}
			})
		})
	}
}

func TestWorker_releasesATaskWhoseLeaseOnlySeemsToBeOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTestWorker(t, &leasing{lease: time.Hour})
		job := fetchOverdue(t, w)
		w.late(job)
		require.NoError(t, w.results.flush(t.Context()))
		require.Equal(t, Stats{Fetched: 1, Released: 1}, w.Stats())
		w.late(job) // now the lease is really over
		require.NoError(t, w.results.flush(t.Context()))
		require.Equal(t, Stats{Fetched: 1, Released: 1, LeasesLost: 1}, w.Stats())
	})
}

func TestWorker_repeatsAResultBeyondItsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTestWorker(t, &leasing{lease: time.Hour, outage: 4})
		w.results.completed(fetchOverdue(t, w))
		require.NoError(t, w.results.flush(t.Context()))
		require.Equal(t, Stats{Fetched: 1, Completed: 1}, w.Stats())
	})
}
