package show

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestYard_hasASquareForEachBucket(t *testing.T) {
	svg := string(Yard{Pinned: 4, Staying: 39, Leaving: 2}.Draw("s1", 1, 30))
	require.Contains(t, svg, `<rect class="a" x="8" width="24"`, "three whole columns")
	require.Equal(t, 45-30, strings.Count(svg, "h7v7"))
	require.Contains(t, svg, `class="goal" d="M24 `)
}

func TestYard_showsOneMovingBucketAmongMany(t *testing.T) {
	y := Yard{Staying: 100_000, Leaving: 1}
	svg := string(y.Draw("s1", YardScale(y.Buckets()), -1))
	require.Contains(t, svg, `class="snd"`)
	require.Less(t, len(svg), 1000)
}
