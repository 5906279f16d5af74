package switchyard

import (
	"context"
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
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestWorker_pollsAgainWhenItsKeyLapsesDuringAPoll(t *testing.T) {
	require.False(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"}, "")))
	require.True(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "")))
}

func TestWorker_outlastsEveryErrorWithoutAReason(t *testing.T) {
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		t.Run(code.String(), func(t *testing.T) {
			client := dialFake(t, startFake(t, func(f *fakeServer) { f.before = failFirst(2, "PollTasks", status.Error(code, "of a proxy")) }))
			addTasks(t, client, 1)
			w := startWorker(t, client, HandlerFunc(func(context.Context, *Job) error { return nil }), WorkerOptions{Polls: 1})
			await.True(t, "the task is completed", func() bool { return w.Stats().Completed == 1 || len(w.done) > 0 })
			require.NoError(t, w.end())
		})
	}
}

// leasing answers each poll at once with a task. The worker gets the answer after a delay.
type leasing struct {
	grpc.ClientConnInterface
	lease time.Duration
	delay func()
}

func (l leasing) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	now := time.Now()
	data, err := proto.Marshal(&v1.PollTasksResponse{ServerTime: timestamppb.New(now), Tasks: []*v1.LeasedTask{
		{Id: "a", LeaseDeadline: timestamppb.New(now.Add(l.lease))},
	}})
	if err != nil {
		return err
	}
	l.delay()
	return reply.(*pollResponse).decodeWire(data)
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
				client := &Client{opts: defaultDialOptions()}
				w := NewWorker(client, "q", NewMux(), WorkerOptions{Concurrency: 1, Polls: 1, Logger: quiet()})
				w.noteLease(test.lease) // by an earlier poll
				beat := func() { w.pulse.Beat(time.Now(), w.keepInterval()) }
				client.hot = leasing{lease: test.lease, delay: func() { test.delay(beat) }}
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
	client := dialFake(t, startFake(t))
	addTasks(t, client, 1)
	w := NewWorker(client, "q", NewMux(), WorkerOptions{Logger: quiet()})
	defer w.results.start(t.Context())()
	jobs, err := w.sources[0].fetch(t.Context(), 1, time.Second, nil)
	if err != nil || len(jobs) != 1 {
		t.Fatalf("%d tasks, error %v", len(jobs), err)
	}
	jobs[0].deadline = time.Now().Add(-time.Minute)
	w.late(&jobs[0])
	await.True(t, "it is released", func() bool { return w.Stats().Released == 1 })
	w.late(&jobs[0]) // now the lease is really over
	await.True(t, "the lease is lost", func() bool { return w.Stats().LeasesLost == 1 })
	if n := w.Stats().Errors; n != 0 {
		t.Errorf("%d errors", n)
	}
}
