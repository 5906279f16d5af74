package limits_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestHold_keepsTasksBackInAllPartitionsUntilItEnds(t *testing.T) {
	for name, c := range map[string]struct {
		key    *string
		limit  *float64
		passed int
	}{"queue": {nil, nil, 0}, "key": {new("a"), nil, 20}, "key with a limit": {new("a"), new(1000.0), 20}, "no key": {new(""), nil, 20}} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 4, KeyRateLimit: c.limit}, func(f *matchingtest.Fixture) {
				held := ""
				for i := range 40 {
					s := matchingtest.Spec("x")
					if s.FairnessKey = []string{"a", ""}[i%2]; c.key == nil || s.FairnessKey == *c.key {
						held = s.Id
					}
					f.Add("q", s)
				}
				began := time.Now()
				for _, d := range []time.Duration{time.Second, time.Minute, 2 * time.Second} {
					_, err := f.HoldQueue(f.Ctx, &v1.HoldQueueRequest{Namespace: "default", Queue: "q", FairnessKey: c.key, Duration: durationpb.New(d)})
					require.NoError(t, err)
				}
				f.UnloadAll("q", 2)
				why := f.Explain(held, nil).String()
				require.Contains(t, why, "backing off until")
				require.NotContains(t, why, "resume")
				early := 0
				for n := 0; n < 40; {
					tasks := f.Poll("q", 10, 25*time.Second, time.Hour)
					n += len(tasks)
					if time.Since(began) < time.Minute {
						early = n
					}
					require.Less(t, time.Since(began), 63*time.Second)
				}
				require.Equal(t, c.passed, early)
				require.Empty(t, f.Describe("q").GetQueue().GetHolds())
			})
		})
	}
}

func TestHold_isWhatExplanationsAndAlertsName(t *testing.T) {
	for _, key := range []*string{nil, new("acme")} {
		matchingtest.WithGauges(t, matching.Options{}, func(t *testing.T, r *matchingtest.GaugeRig) {
			r.CreateWith("q", &v1.QueueConfig{Partitions: 1})
			r.Add("q", matchingtest.SharedSpecs(30, "acme", 0)...)
			_, err := r.HoldQueue(r.Ctx, &v1.HoldQueueRequest{Namespace: "default", Queue: "q", FairnessKey: key, Duration: durationpb.New(10 * time.Minute)})
			require.NoError(t, err)
			for range 8 {
				require.Empty(t, r.Poll("q", 10, 25*time.Second, time.Hour))
			}
			e := r.QueueExplanation("q")
			require.Equal(t, v1.QueueExplanation_CAUSE_BACKING_OFF, e.GetCause())
			require.Empty(t, e.GetNextStep())
			require.False(t, r.Describe("q").GetStats().GetRateLimited())
			problems := r.QueueProblems(r.Ctx, time.Minute).Found
			require.Len(t, problems, 1)
			require.Contains(t, problems[0].Summary, "backing off until")
		})
	}
}

func TestRateBurst_boundsWhatStartsInAnySecond(t *testing.T) {
	for _, partitions := range []int32{1, 4} {
		matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: partitions, RateLimit: new(10.0), RateBurst: new(int32(1))}, func(f *matchingtest.Fixture) {
			for range 100 {
				f.Add("q", matchingtest.Spec("x"))
			}
			time.Sleep(3 * time.Second)
			var starts []time.Time
			for len(starts) < 100 {
				for range f.Poll("q", 100, time.Minute, time.Hour) {
					starts = append(starts, time.Now())
				}
			}
			for i := range starts[11:] {
				require.GreaterOrEqual(t, starts[i+11].Sub(starts[i]), time.Second)
			}
			require.Less(t, starts[99].Sub(starts[0]), 13*time.Second, "%d partitions", partitions)
		})
	}
}
