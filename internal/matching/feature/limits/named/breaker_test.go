package named_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func threeAttempts(s *v1.TaskSpec) { s.MaxAttempts = 3 }

func bad(s *v1.TaskSpec) { s.Payload = []byte("bad") }

func succeeded(c call) bool { return !c.failed }

func (r rig) dead(queue string) int64 { return r.Describe(queue).GetCounts().GetDead() }

func withBreaker(config *v1.LimitConfig) *v1.LimitConfig {
	config.Breaker = true
	return config
}

func TestBreaker_savesTheBacklogFromAnOutage(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for name, c := range map[string]struct {
		config *v1.LimitConfig
		batch  int
	}{
		"of a limit": {withBreaker(quotas(1200, 600_000)), 0},
		"of batches": {withBreaker(quotas(1200, 600_000)), 16},
		"of a queue": {nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withLimit(t, c.config, []string{"q"}, func(r rig) {
				r.add("q", "", 10_000, 400, threeAttempts)
				r.work(worker{queue: "q", count: 8, batch: c.batch})
				time.Sleep(10 * time.Second)
				usual, _ := total(r.since(time.Now().Add(-5 * time.Second)))
				r.down.Store(true)
				time.Sleep(2 * time.Minute)
				r.down.Store(false)
				time.Sleep(15 * time.Second)
				afterwards, _ := total(r.since(time.Now().Add(-5*time.Second), succeeded))
				require.Greater(r, afterwards, usual*8/10)
				require.Less(r, r.dead("q"), int64(100))
			})
		})
	}
}

func TestBreaker_wakesTheTasksThatTheOutageSentIntoBackoff(t *testing.T) {
	withLimit(t, withBreaker(quotas(1200, 600_000)), []string{"q"}, func(r rig) {
		slow := func(s *v1.TaskSpec) { s.Retry = &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour)} }
		r.work(worker{queue: "q"})
		r.add("q", "earlier", 1, 0, slow, bad)
		time.Sleep(time.Second)
		r.add("q", "fine", 1, 0)
		time.Sleep(3 * time.Second)

		r.down.Store(true)
		r.add("q", "outage", 200, 0, slow)
		time.Sleep(30 * time.Second)
		require.Equal(r, v1.BreakerState_BREAKER_STATE_STOPPED, r.status().GetBreaker())
		r.down.Store(false)
		r.await(25*time.Second, func() bool { return len(r.since(r.began, succeeded)) == 201 })
		require.Equal(r, 1, r.byTenant()["earlier"])
	})
}

func TestBreaker_noticesAnOutageAfterEarlierFailuresHaveRaisedItsThreshold(t *testing.T) {
	withLimit(t, withBreaker(quotas(1800, 1e6)), []string{"q"}, func(r rig) {
		r.work(worker{queue: "q", took: 20 * time.Millisecond})
		for _, run := range []int{6, 45} {
			r.add("q", "bad", run, 0, bad, func(s *v1.TaskSpec) { s.MaxAttempts = 1 })
			time.Sleep(2 * time.Second)
			r.add("q", "good", 3, 0)
			time.Sleep(14 * time.Second)
		}
		require.EqualValues(r, 51, r.dead("q"))

		r.down.Store(true)
		r.add("q", "outage", 250, 0, threeAttempts)
		time.Sleep(time.Minute)
		require.Equal(r, v1.BreakerState_BREAKER_STATE_STOPPED, r.status().GetBreaker())
		require.EqualValues(r, 51, r.dead("q"))
	})
}

func TestResumeQueue_endsAStopByItsOwnBreaker(t *testing.T) {
	withLimit(t, nil, []string{"q"}, func(r rig) {
		state := func() v1.BreakerState {
			resp, err := r.DescribeLimits(r.Ctx, &v1.DescribeLimitsRequest{Namespace: "default", Queue: "q"})
			require.NoError(r, err)
			return resp.GetLimits()[0].GetStatus().GetBreaker()
		}
		r.down.Store(true)
		r.add("q", "", 100, 0)
		r.work(worker{queue: "q"})
		time.Sleep(20 * time.Second)
		require.Equal(r, v1.BreakerState_BREAKER_STATE_STOPPED, state())
		_, err := r.ResumeQueue(r.Ctx, &v1.ResumeQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(r, err)
		require.Equal(r, v1.BreakerState_BREAKER_STATE_RECOVERING, state())
	})
}

func TestBreaker_letsBadTasksDieAndOthersPass(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, run := range []int{1, 30, 600} {
		withLimit(t, withBreaker(quotas(6000, 1e6)), []string{"q"}, func(r rig) {
			r.add("q", "", run, 0, threeAttempts, bad)
			r.add("q", "", 300, 0, threeAttempts)
			r.work(worker{queue: "q", took: 50 * time.Millisecond})
			r.await(45*time.Second, func() bool { return len(r.since(r.began, succeeded)) == 300 })
			if run > 30 { // Once only bad tasks are left, each attempt is a probe, and these would take an hour.
				return
			}
			r.await(15*time.Minute, func() bool {
				time.Sleep(time.Second)
				return r.dead("q") == int64(run)
			})
		})
	}
}

func TestBatch_thatHasFailedRetriesTogether(t *testing.T) {
	withLimit(t, quotas(1200, 600_000), nil, func(r rig) {
		r.CreateWith("q", &v1.QueueConfig{Partitions: 1, Limit: new("provider")})
		r.down.Store(true)
		r.add("q", "", 40, 10)
		r.work(worker{queue: "q", count: 2, batch: 40})
		time.Sleep(20 * time.Second)
		calls := r.since(r.began)
		require.Greater(r, len(calls), 3)
		for _, c := range calls {
			require.Len(r, c.ids, 40)
		}
	})
}
