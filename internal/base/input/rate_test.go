package input

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRate_isPerSecond(t *testing.T) {
	for text, want := range map[string]float64{"2.5": 2.5, "120/m": 2, "120 / min": 2, "5/10s": 0.5, "3600/hour": 1} {
		got, err := Rate(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"/m", "1/", "1/2", "1/0s", "1/-1s", "1/m/s"} {
		_, err := Rate(text)
		require.Error(t, err, text)
	}
}

func TestPastTime_readsTheNamesOfDays(t *testing.T) {
	zone := time.FixedZone("", -8*3600)
	thursday := time.Date(2030, 1, 10, 23, 0, 0, 0, zone)
	for text, day := range map[string]int{"today": 10, "Yesterday": 9, "thursday": 10, "friday": 4, "2030-01-02": 2} {
		got, err := PastTime(text, thursday)
		require.NoError(t, err, text)
		require.WithinDuration(t, time.Date(2030, 1, day, 0, 0, 0, 0, zone), got, 0, text)
	}
}
