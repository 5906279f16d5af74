package main

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

func TestShrink_keepsOnlyTheFaultsThatBreakTheSameRule(t *testing.T) {
	run := func(s faultSet) (outcome, error) {
		r := outcome{seed: 1, faults: s}
		switch {
		case slices.Contains(s.numbers, 2) && slices.Contains(s.numbers, 7):
			r.Broken = verdict.Liveness
		case slices.Contains(s.numbers, 3):
			r.Broken = verdict.Safety
		}
		return r, nil
	}
	small, err := shrink(outcome{seed: 1, Result: verdict.Result{Broken: verdict.Liveness}}, run)
	require.NoError(t, err)
	require.Equal(t, "2,7", small.faults.String())
}

func TestFaultSet_readsWhatItPrints(t *testing.T) {
	for text, skipped := range map[string]uint64{"all": 0, "none": ^uint64(0), "0,3,63": ^uint64(1 | 8 | 1<<63)} {
		var s faultSet
		require.NoError(t, s.Set(text))
		require.Equal(t, text, s.String())
		require.Equal(t, skipped, s.skipped())
	}
	for _, text := range []string{"", "-1", "64", "1,x"} {
		require.Error(t, new(faultSet).Set(text), text)
	}
}
