package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestAdd_refuses_a_task_that_would_expire_before_its_time(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	_, err := f.CreateQueue(f.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{TimeToLive: durationpb.New(time.Minute)}})
	require.NoError(t, err)
	in := func(delay, ttl time.Duration) *v1.TaskSpec {
		s := spec("x")
		s.RunAt = timestamppb.New(time.Now().Add(delay))
		if ttl > 0 {
			s.TimeToLive = durationpb.New(ttl)
		}
		return s
	}
	r := f.add("q", in(time.Hour, 0), in(time.Hour, 2*time.Hour), in(time.Hour, 30*time.Minute), in(time.Second, 0), in(-time.Hour, time.Second), spec("x"),
		&v1.TaskSpec{Id: spec("x").GetId(), Kind: "x", Delay: durationpb.New(time.Hour)})
	var got []string
	for _, one := range r {
		got = append(got, one.GetError().GetReason())
	}
	require.Equal(t, []string{reason.InvalidTime, "", reason.InvalidTime, "", "", "", reason.InvalidTime}, got)
	require.EqualValues(t, 4, f.describe("q").GetCounts().GetReady()+f.describe("q").GetCounts().GetDelayed())
}

func TestTask_that_has_expired_goes_by_itself_also_in_a_paused_queue(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	s, delayed, stays := spec("x"), spec("y"), spec("z")
	s.TimeToLive, delayed.TimeToLive = durationpb.New(50*time.Millisecond), durationpb.New(50*time.Millisecond)
	delayed.RunAt = timestamppb.New(time.Now().Add(20 * time.Millisecond))
	f.add("q", s, delayed, stays)
	_, err := f.PauseQueue(f.ctx, &v1.PauseQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	time.Sleep(60 * time.Millisecond)
	require.EqualValues(t, 1, f.describe("q").GetCounts().GetReady())
	require.Zero(t, f.describe("q").GetCounts().GetDelayed())
	require.Equal(t, v1.TaskState_TASK_STATE_EXPIRED, f.get("q", s.GetId()).GetState())
	require.Equal(t, v1.TaskState_TASK_STATE_EXPIRED, f.get("q", delayed.GetId()).GetState())
	purged, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 1, purged.GetPurged())
}

func TestTask_gets_no_attempt_beyond_a_lowered_limit(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	a, b := spec("ready"), spec("retrying")
	f.add("q", a, b)
	for _, task := range f.poll("q", 2, 0, 0) {
		delay := durationpb.New(0)
		if task.GetId() == b.GetId() {
			delay = durationpb.New(50 * time.Millisecond)
		}
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "e", RetryDelay: delay})
	}
	_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{MaxAttempts: 1}})
	require.NoError(t, err)
	require.Equal(t, v1.TaskState_TASK_STATE_DEAD, f.get("q", a.GetId()).GetState())
	await.True(t, "the other one dies when it would be tried again", func() bool {
		require.Empty(t, f.poll("q", 2, 0, 0))
		return f.get("q", b.GetId()).GetState() == v1.TaskState_TASK_STATE_DEAD
	})
}

func TestPoll_right_after_a_task_came_back_gets_the_highest_priority(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	first, last := spec("first"), spec("last")
	first.Priority, last.Priority = 1, 5
	f.add("q", first, last)
	back := map[string]func(token []byte){
		"release": func(token []byte) {
			_, err := f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{token}})
			require.NoError(t, err)
		},
		"fail": func(token []byte) {
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: token, RetryDelay: durationpb.New(0)})
		},
		"redrive": func(token []byte) {
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: token, NotRetryable: true})
			n, err := f.redrive(&v1.RedriveDeadTasksRequest{All: true})
			require.NoError(t, err)
			require.EqualValues(t, 1, n)
		},
	}
	for range 20 {
		for name, giveBack := range back {
			got := f.poll("q", 1, 0, 0)
			require.Len(t, got, 1, name)
			require.Equal(t, first.GetId(), got[0].GetId(), name)
			giveBack(got[0].GetLeaseToken())
		}
	}
}

func TestTask_shows_no_expiry_once_it_was_started(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	s := spec("x")
	s.TimeToLive = durationpb.New(time.Hour)
	f.add("q", s)
	require.NotNil(t, f.get("q", s.GetId()).GetExpiresAt())
	leased := f.poll("q", 1, 0, 0)
	require.Nil(t, f.get("q", s.GetId()).GetExpiresAt())
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: leased[0].GetLeaseToken()})
	require.Nil(t, f.get("q", s.GetId()).GetExpiresAt())
}
