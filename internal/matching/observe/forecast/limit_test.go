package forecast

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

func TestLimit_leavesAQueueWhatOthersDoNotTake(t *testing.T) {
	type user = finding.LimitUser
	own := []user{{Key: "mine", Most: 10, Waiting: true, Priority: 3}}
	for name, c := range map[string]struct {
		own, others []user
		rate        float64
		unsure      bool
	}{
		"alone":                  {own: own, rate: 10},
		"beside a waiting key":   {own, []user{{Key: "b", Waiting: true, Priority: 3}}, 5, false},
		"its key waits in both":  {own, []user{{Key: "mine", Waiting: true, Priority: 3}, {Key: "b", Waiting: true, Priority: 3}}, 2.5, false},
		"beside a steady flow":   {own, []user{{Key: "b", Rate: 1, Most: 5, Priority: 1}}, 8, false},
		"before a lesser one":    {own, []user{{Key: "b", Rate: 5, Most: 5, Waiting: true, Priority: 4}}, 10, false},
		"behind an urgent one":   {own, []user{{Key: "b", Waiting: true, Priority: 1}}, 10, true},
		"with unknown own costs": {rate: math.Inf(1), unsure: true},
	} {
		sc := &Scene{}
		sc.Include(&Survey{Streams: []Stream{{Key: "mine", Priority: 3}}, Task: &Task{Ready: true, Ahead: 5}})
		rate, unsure := sc.rateFrom(&lag.Limit{Rated: true, Own: c.own, Others: c.others})
		require.Equal(t, c.rate, rate, name)
		require.Equal(t, c.unsure, unsure, name)
	}
}
