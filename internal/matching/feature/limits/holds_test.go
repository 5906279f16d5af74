package limits_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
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
				require.Contains(t, f.Explain(held, nil).String(), "held back by a worker")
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
