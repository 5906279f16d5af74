package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestAdd_refuses_a_task_that_would_expire_before_its_time(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{TimeToLive: durationpb.New(time.Minute)}})
	require.NoError(t, err)
	in := func(delay, ttl time.Duration) *v1.TaskSpec {
		s := matchingtest.Spec("x")
		s.RunAt = timestamppb.New(time.Now().Add(delay))
		if ttl > 0 {
			s.TimeToLive = durationpb.New(ttl)
		}
		return s
	}
	r := f.Add("q", in(time.Hour, 0), in(time.Hour, 2*time.Hour), in(time.Hour, 30*time.Minute), in(time.Second, 0), in(-time.Hour, time.Second), matchingtest.Spec("x"),
		&v1.TaskSpec{Id: matchingtest.Spec("x").GetId(), Kind: "x", Delay: durationpb.New(time.Hour)})
	var got []string
	for _, one := range r {
		got = append(got, one.GetError().GetReason())
	}
	require.Equal(t, []string{reason.InvalidTime, "", reason.InvalidTime, "", "", "", reason.InvalidTime}, got)
	require.EqualValues(t, 4, f.Describe("q").GetCounts().GetReady()+f.Describe("q").GetCounts().GetDelayed())
}

func TestTask_that_has_expired_goes_by_itself_also_in_a_paused_queue(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s, delayed, stays := matchingtest.Spec("x"), matchingtest.Spec("y"), matchingtest.Spec("z")
	s.TimeToLive, delayed.TimeToLive = durationpb.New(50*time.Millisecond), durationpb.New(50*time.Millisecond)
	delayed.RunAt = timestamppb.New(time.Now().Add(20 * time.Millisecond))
	f.Add("q", s, delayed, stays)
	_, err := f.PauseQueue(f.Ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	time.Sleep(60 * time.Millisecond)
	require.EqualValues(t, 1, f.Describe("q").GetCounts().GetReady())
	require.Zero(t, f.Describe("q").GetCounts().GetDelayed())
	require.Equal(t, v1.TaskState_TASK_STATE_EXPIRED, f.Get("q", s.GetId()).GetState())
	require.Equal(t, v1.TaskState_TASK_STATE_EXPIRED, f.Get("q", delayed.GetId()).GetState())
	purged, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 1, purged.GetPurged())
}

func TestTask_gets_no_attempt_beyond_a_lowered_limit(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	a, b := matchingtest.Spec("ready"), matchingtest.Spec("retrying")
	f.Add("q", a, b)
	for _, task := range f.Poll("q", 2, 0, 0) {
		delay := durationpb.New(0)
		if task.GetId() == b.GetId() {
			delay = durationpb.New(50 * time.Millisecond)
		}
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "e", RetryDelay: delay})
	}
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{MaxAttempts: 1}})
	require.NoError(t, err)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, f.Get("q", a.GetId()).GetState())
	await.True(t, "the other one dies when it would be tried again", func() bool {
		require.Empty(t, f.Poll("q", 2, 0, 0))
		return f.Get("q", b.GetId()).GetState() == v1.TaskState_TASK_STATE_DEAD
	})
}

func TestPoll_right_after_a_task_came_back_gets_the_highest_priority(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	first, last := matchingtest.Spec("first"), matchingtest.Spec("last")
	first.Priority, last.Priority = 1, 5
	f.Add("q", first, last)
	back := map[string]func(token []byte){
		"release": func(token []byte) {
			_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{token}})
			require.NoError(t, err)
		},
		"fail": func(token []byte) {
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: token, RetryDelay: durationpb.New(0)})
		},
		"redrive": func(token []byte) {
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: token, NotRetryable: true})
			n, err := f.Redrive(&v1.RedriveDeadTasksRequest{All: true})
			require.NoError(t, err)
			require.EqualValues(t, 1, n)
		},
	}
	for range 20 {
		for name, giveBack := range back {
			got := f.Poll("q", 1, 0, 0)
			require.Len(t, got, 1, name)
			require.Equal(t, first.GetId(), got[0].GetId(), name)
			giveBack(got[0].GetLeaseToken())
		}
	}
}

func TestTask_shows_no_expiry_once_it_was_started(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	s := matchingtest.Spec("x")
	s.TimeToLive = durationpb.New(time.Hour)
	f.Add("q", s)
	require.NotNil(t, f.Get("q", s.GetId()).GetExpiresAt())
	leased := f.Poll("q", 1, 0, 0)
	require.Nil(t, f.Get("q", s.GetId()).GetExpiresAt())
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: leased[0].GetLeaseToken()})
	require.Nil(t, f.Get("q", s.GetId()).GetExpiresAt())
}
