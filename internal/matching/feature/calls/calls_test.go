package calls_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func pollCalls(f *matchingtest.Fixture, ctx context.Context, queue string, most int, wait time.Duration) (*v1.PollCallsResponse, error) {
	return f.PollCalls(ctx, &v1.PollCallsRequest{Namespace: "default", Queue: queue, Identity: "test", MaxCalls: int32(most), Wait: durationpb.New(wait)})
}

func answer(f *matchingtest.Fixture, queue string, answers ...*v1.AnswerCallsRequest_Answer) []*v1.ItemResult {
	f.Helper()
	resp, err := f.AnswerCalls(f.Ctx, &v1.AnswerCallsRequest{Namespace: "default", Queue: queue, Identity: "test", Answers: answers})
	require.NoError(f, err)
	return resp.GetResults()
}

// serveCalls answers calls with an echo until ctx ends.
func serveCalls(f *matchingtest.Fixture, ctx context.Context, queue string, most int) {
	for ctx.Err() == nil {
		resp, err := pollCalls(f, ctx, queue, most, 10*time.Second)
		if err != nil {
			if ctx.Err() == nil {
				f.Errorf("poll: %v", err)
			}
			return
		}
		for _, c := range resp.GetCalls() {
			answer(f, queue, &v1.AnswerCallsRequest_Answer{CallToken: c.GetCallToken(), Payload: append([]byte("re: "), c.GetPayload()...)})
		}
	}
}

func TestCall_finds_a_worker_in_any_partition_and_brings_its_answer(t *testing.T) {
	for _, partitions := range []int{1, 4, 45} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			f.MakeQueue("q", partitions)
			ctx, stop := context.WithCancel(f.Ctx)
			var workers, callers sync.WaitGroup
			for range 2 {
				workers.Go(func() { serveCalls(f, ctx, "q", 3) })
			}
			for i := range 8 {
				callers.Go(func() {
					for j := range 25 {
						text := fmt.Sprint(i, "/", j)
						resp, err := f.Call(f.Ctx, matchingtest.CallRequest("q", text, 30*time.Second))
						if err != nil || string(resp.GetPayload()) != "re: "+text {
							t.Errorf("call %s: %q, %v", text, resp.GetPayload(), err)
							return
						}
					}
				})
			}
			callers.Wait()
			stop()
			workers.Wait()
			require.Zero(t, f.Stats(), "nothing is left of calls and polls that ended")
		})
	}
}

func TestCall_without_a_poller_fails_with_no_poller(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
		f.MakeQueue("q", 4)
		_, err := f.Call(f.Ctx, matchingtest.CallRequest("q", "x", time.Second))
		require.Equal(t, reason.NoPoller, reason.Of(err), "%v", err)
	})
}

func TestCall_whose_worker_does_not_answer_times_out(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	failed := make(chan error)
	go func() {
		_, err := f.Call(f.Ctx, matchingtest.CallRequest("q", "x", time.Second))
		failed <- err
	}()
	resp, err := pollCalls(f, f.Ctx, "q", 1, 20*time.Second)
	require.NoError(t, err)
	require.Len(t, resp.GetCalls(), 1)
	require.Equal(t, reason.CallTimedOut, reason.Of(<-failed))
	late := answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken()})
	require.Equal(t, reason.CallGone, late[0].GetError().GetReason(), "an answer that comes too late says so")
}

func TestCall_that_its_worker_declines_goes_to_another(t *testing.T) {
	for _, partitions := range []int{1, 4} {
		f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
		f.MakeQueue("q", partitions)
		answers := make(chan *v1.CallResponse, 1)
		go func() {
			resp, err := f.Call(f.Ctx, matchingtest.CallRequest("q", "x", 30*time.Second))
			if err != nil {
				t.Error(err)
			}
			answers <- resp
		}()
		for range 5 {
			resp, err := pollCalls(f, f.Ctx, "q", 1, 20*time.Second)
			require.NoError(t, err)
			require.Len(t, resp.GetCalls(), 1)
			answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken(), Declined: true})
		}
		resp, err := pollCalls(f, f.Ctx, "q", 1, 20*time.Second)
		require.NoError(t, err)
		answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken(), Error: "no"})
		got := <-answers
		require.Equal(t, "no", got.GetError())
		require.Equal(t, "test", got.GetIdentity())
	}
}

func TestCall_is_not_lost_with_a_poll_whose_caller_left(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	for range 50 {
		ctx, cancel := context.WithCancel(f.Ctx)
		left := make(chan struct{})
		go func() {
			defer close(left)
			resp, err := pollCalls(f, ctx, "q", 1, 20*time.Second)
			if err == nil && len(resp.GetCalls()) > 0 { // it came first
				answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken(), Declined: true})
			}
		}()
		answered := make(chan error)
		go func() {
			_, err := f.Call(f.Ctx, matchingtest.CallRequest("q", "x", 30*time.Second))
			answered <- err
		}()
		cancel()
		<-left
		resp, err := pollCalls(f, f.Ctx, "q", 1, 20*time.Second)
		require.NoError(t, err)
		require.Len(t, resp.GetCalls(), 1)
		answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken()})
		require.NoError(t, <-answered)
	}
}

func TestCall_waits_on_at_the_new_owner_when_its_partition_moves(t *testing.T) {
	r, fs := matchingtest.NewCluster(t, 2, func(routing.Partition) int { return 0 }, nil)
	fs[0].MakeQueue("q", 1)
	answered := make(chan error, 1)
	go func() {
		_, err := fs[0].Call(fs[0].Ctx, matchingtest.CallRequest("q", "x", 30*time.Second))
		answered <- err
	}()
	await.True(t, "the call waits", func() bool {
		return fs[0].Stats().Partitions == 1
	})
	r.SetOwner(func(routing.Partition) int { return 1 })
	resp, err := pollCalls(fs[1], fs[1].Ctx, "q", 1, 20*time.Second)
	require.NoError(t, err)
	require.Len(t, resp.GetCalls(), 1)
	answer(fs[0], "q", &v1.AnswerCallsRequest_Answer{CallToken: resp.GetCalls()[0].GetCallToken()})
	require.NoError(t, <-answered)
}

func TestPollCalls_ends_empty_after_its_wait(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	for range 3 {
		for _, wait := range []time.Duration{0, 20 * time.Millisecond} {
			resp, err := pollCalls(f, f.Ctx, "q", 1, wait)
			require.NoError(t, err)
			require.Empty(t, resp.GetCalls())
		}
	}
}

func TestAnswerCalls_refuses_a_token_that_nobody_gave_out(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	results := answer(f, "q", &v1.AnswerCallsRequest_Answer{CallToken: []byte("nonsense")},
		&v1.AnswerCallsRequest_Answer{CallToken: routing.CallToken(3, routing.CallID{1})})
	require.Equal(t, reason.InvalidLeaseToken, results[0].GetError().GetReason())
	require.Equal(t, reason.CallGone, results[1].GetError().GetReason())
}

func TestPollCalls_responsesAreLimitedInBytes(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Limits.PollBytes = 2500 })
	f.MakeQueue("q", 1)
	ctx, stop := context.WithCancel(f.Ctx)
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	for i, size := range []int{3000, 1000, 1000, 1000} {
		callers.Go(func() { _, _ = f.Call(ctx, matchingtest.CallRequest("q", string(make([]byte, size)), time.Hour)) })
		await.True(t, "the call waits", func() bool {
			return f.Stats().Calls > i
		})
	}
	for _, want := range []int{1, 2, 1} {
		resp, err := pollCalls(f, ctx, "q", 10, 0)
		require.NoError(t, err)
		require.Len(t, resp.GetCalls(), want)
	}
}
