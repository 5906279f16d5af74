package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSummarize_aFigureRisesOnlyIfEveryPairExceedsTheTolerance(t *testing.T) {
	for name, c := range map[string]struct {
		base, now []float64
		ratio     float64
		rose      bool
	}{
		"the same on a machine that slows down": {[]float64{10, 20, 40}, []float64{10, 20, 40}, 1, false},
		"a tenth more on that machine":          {[]float64{10, 20, 40}, []float64{11, 22, 44}, 1.1, true},
		"one pair disagrees":                    {[]float64{10, 10, 10}, []float64{12, 9, 12}, 1.2, false},
		"within the tolerance":                  {[]float64{100, 100}, []float64{101, 102}, 1.015, false},
	} {
		t.Run(name, func(t *testing.T) {
			var pairs [][2]sample
			for i := range c.base {
				pairs = append(pairs, [2]sample{{1, c.base[i], 1, 1}, {1, c.now[i], 1, 1}})
			}
			figures := summarize("s", pairs, 0.03)
			require.InDelta(t, c.ratio, figures[clientCPU].Ratio, 1e-9)
			require.Equal(t, c.rose, figures[clientCPU].Rose)
			require.False(t, figures[serverCPU].Rose)
		})
	}
}
