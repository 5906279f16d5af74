package queues

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSearchPacer_searchesTogetherWorkAQuarterOfTheTime(t *testing.T) {
	const step = 2 * time.Millisecond
	for _, searches := range []int{1, 2, 20} {
		var p searchPacer
		start := time.Unix(1000, 0)
		next := make([]time.Time, searches) // when each takes its next step
		for i := range next {
			next[i] = start
		}
		const steps = 2000
		for i := range steps {
			at := &next[i%searches]
			end := at.Add(step)
			*at = end.Add(p.rest(*at, end))
		}
		require.InDelta(t, 0.25, float64(steps*step)/float64(p.free.Sub(start)), 0.01, "%d searches", searches)
	}
}

func TestSearchPacer_searchesThatGaveUpLeaveLittleDebt(t *testing.T) {
	var p searchPacer
	now := time.Unix(1000, 0)
	for range 1000 {
		require.LessOrEqual(t, p.rest(now.Add(-time.Minute), now), listTime)
	}
	now = now.Add(time.Second)
	require.Equal(t, 3*time.Millisecond, p.rest(now.Add(-time.Millisecond), now))
}
