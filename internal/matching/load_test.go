package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestSampleLoad_hasTheAddsAndDeliveriesSinceTheLastCall(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		rates := func() (all []float64) {
			resp, err := f.SampleLoad(f.Ctx, &v1.SampleLoadRequest{})
			require.NoError(f, err)
			for _, p := range resp.GetPartitions() {
				require.EqualValues(f, 4, p.GetWritePartitions())
				all = append(all, p.GetRate())
			}
			return all
		}
		f.Add("q", matchingtest.TasksOfKeys("a", "a")...)
		time.Sleep(time.Second)
		require.Equal(f, []float64{0.2}, rates(), "a short sample counts as 10 s")
		require.Empty(f, rates())
		require.Len(f, f.Poll("q", 1, time.Second, time.Hour), 1)
		time.Sleep(20 * time.Second)
		require.InDeltaSlice(f, []float64{0.05}, rates(), 0.005)
	})
}
