package routing

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOutline_includesEveryHomeOfItsPlacement(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		n := 1 + r.Int32N(20)
		backlogs := make([]int64, n)
		require.Zero(t, NewPlacement(n, backlogs, 100).Outline().Reach, "all have the same room")
		for p := range backlogs {
			backlogs[p] = r.Int64N(200)
		}
		p := NewPlacement(n, backlogs, []int64{20, 200, math.MaxInt64}[i%3])
		outline := p.Outline()
		for range 200 {
			var id TaskID
			binary.BigEndian.PutUint64(id[8:], r.Uint64())
			if first, last := outline.Homes(id); p.Home(id) < first || p.Home(id) > last {
				t.Fatalf("backlogs %v: home %d is not in %d to %d", backlogs, p.Home(id), first, last)
			}
		}
	}
}
