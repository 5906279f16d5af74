package polling

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRamp_growsWithTimeAndWithEachEndAndStartsOver(t *testing.T) {
	var r Ramp
	now := time.Unix(1000, 0)
	enterAfter := func(d time.Duration) (n int) {
		for now = now.Add(d); r.Enter(now); {
			n++
		}
		return n
	}
	require.Equal(t, []int{1, 0, 1, 2}, []int{enterAfter(0), enterAfter(rampDoubles / 2), enterAfter(rampDoubles / 2), enterAfter(rampDoubles)})
	r.Leave(now)
	require.Equal(t, 2, enterAfter(0))
	for range 5 {
		r.Leave(now)
	}
	require.Equal(t, 1, enterAfter(2*rampForgets))
}
