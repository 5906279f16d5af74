package election

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMark_isReachedOnlyByAMemberThatKeepsPace(t *testing.T) {
	for name, c := range map[string]struct {
		sync, lag time.Duration
		reached   bool
	}{
		"fast disks, in step":          {time.Millisecond, time.Millisecond, true},
		"fast disks, a second behind":  {time.Millisecond, time.Second, false},
		"slow disks, two syncs behind": {time.Second, 2 * time.Second, true},
		"slow disks, ten syncs behind": {time.Second, 10 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			// An entry is committed every millisecond.
			committed := func(at time.Time) uint64 { return uint64(at.UnixMilli()) }
			start := time.Unix(60, 0)
			var mark Mark
			reached := false
			for now := start; now.Sub(start) < 5*time.Second; now = now.Add(Tick) {
				mark.Advance(committed(now), c.sync, now)
				reached = reached || committed(now.Add(Tick-c.lag)) >= mark.Index
			}
			require.Equal(t, c.reached, reached)
		})
	}
}
