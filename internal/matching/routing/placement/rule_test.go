package placement

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

func TestSwitch_movesInWholeSeconds(t *testing.T) {
	rule := Switch(nil, true, noon.Add(time.Millisecond), 10*time.Second)
	for after, want := range map[time.Duration]uint32{-time.Hour: 0, 999 * time.Millisecond: 0, time.Second: 10, 5500 * time.Millisecond: 50, 10 * time.Second: 100} {
		require.Equal(t, want, MasterPercent(rule, noon.Add(after)), after)
		require.Equal(t, want < 100, Switching(rule, noon.Add(after)), after)
	}
}

func TestSwitch_turnsAroundWhereItIs(t *testing.T) {
	turn := noon.Add(4 * time.Second)
	back := Switch(Switch(nil, true, noon, 10*time.Second), false, turn, 2*time.Second)
	for i, want := range []uint32{40, 20, 0} {
		require.Equal(t, want, MasterPercent(back, turn.Add(time.Duration(i)*time.Second)))
	}
}

func TestSwitch_atOnceOrToTheSamePlacementDependsOnNoClock(t *testing.T) {
	earlier := noon.Add(-time.Hour)
	first := Switch(nil, true, noon, 0)
	require.EqualValues(t, 100, MasterPercent(first, earlier))
	second := Switch(first, true, earlier, time.Minute)
	require.False(t, Switching(second, earlier))
	require.Greater(t, second.GetVersion(), first.GetVersion())
}
