package scenario

import (
	"testing"
	"time"
)

func TestServiceFigures_countLateAndMissingTasksAsUnserved(t *testing.T) {
	for name, c := range map[string]struct {
		ages     []time.Duration
		unserved float64
		longest  time.Duration
	}{
		"both in time":   {[]time.Duration{time.Second, time.Millisecond}, 0, time.Second},
		"one is late":    {[]time.Duration{time.Minute, time.Second}, 1, time.Minute},
		"one is missing": {[]time.Duration{time.Second}, 1, time.Second},
		"none arrives":   {nil, 2, 0},
	} {
		got := serviceFigures(2, c.ages)
		if got[Unserved] != c.unserved || got[Longest] != micros(c.longest) {
			t.Errorf("%s: %v", name, got)
		}
	}
}
