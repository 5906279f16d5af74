package election

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTenure_givesWayToAMemberThatLagsOnlyIfItKeepsPace(t *testing.T) {
	for lag, want := range map[time.Duration]bool{0: true, time.Second: true, 4 * time.Second: true, 10 * time.Second: false} {
		// An entry is committed every millisecond.
		committed := func(at time.Time) uint64 { return uint64(at.UnixMilli()) }
		tenure := Tenure{Patience: Patience(time.Second)}
		start := time.Unix(60, 0)
		gaveWay := false
		for now := start; now.Sub(start) < time.Minute && !gaveWay; now = now.Add(Tick) {
			behind := committed(now.Add(-lag)) < tenure.Mark()
			_, gaveWay = tenure.Observe(Survey{
				Members: []Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "c", Voter: true, Behind: behind}},
				Reports: []Report{{From: "a", Missed: []string{"b"}}, {From: "b", Missed: []string{"a"}}, {From: "c"}},
			}, "a", now)
			tenure.Advance(committed(now), now)
		}
		require.Equal(t, want, gaveWay, "%v behind", lag)
	}
}
