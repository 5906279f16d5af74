package meter

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMeter_tellsAFlowFromABurst(t *testing.T) {
	var m Meter
	now := int64(time.Hour)
	for second := range 70 {
		now += int64(time.Second)
		for range 4 {
			m.Added(now, 3, []byte("steady"), 2, false)
		}
		for i := 0; second == 40 && i < 10_000; i++ {
			m.Added(now, 1, nil, 1, false)
			m.Added(now, 3, []byte("steady"), 2, false)
		}
	}
	var a Activity
	m.Report(now, &a)
	require.Equal(t, []Arrival{{Priority: 3, Key: "steady", Weight: 2, Rate: 4}}, a.Arrivals)
	key := []byte("steady")
	require.Zero(t, testing.AllocsPerRun(10, func() { m.Added(now, 3, nil, 1, false); m.Added(now, 3, key, 1, false); m.Ran(1) }))

	a = Activity{}
	m.Report(now+int64(40*time.Second), &a)
	require.Empty(t, a.Arrivals, "the flow has stopped")
}
