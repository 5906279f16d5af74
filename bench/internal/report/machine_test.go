package report

import "testing"

func TestCPUTimes_countGuestsOnce(t *testing.T) {
	for stat, want := range map[string][2]float64{"cpu  50 0 20 20 3 0 2 5 30 0\ncpu0 1 2 3": {5, 100}, "": {}} {
		if stolen, all := cpuTimes(stat); [2]float64{stolen, all} != want {
			t.Errorf("%q: %v of %v stolen, want %v", stat, stolen, all, want)
		}
	}
}
