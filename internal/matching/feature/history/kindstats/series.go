package kindstats

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Series has the counts of consecutive hours.
type Series []rows.KindCounts

// Sum returns the counts of all hours together.
func (s Series) Sum() (sum rows.KindCounts) {
	for _, hour := range s {
		sum.Add(hour)
	}
	return sum
}

// Change divides a series.
type Change struct {
	// At is the index of the first hour of After.
	At            int
	Before, After rows.KindCounts
	// Factor is how many times worse After is.
	Factor float64
}

const (
	// A change has leastRuns on each side, and at least leastFactor.
	leastRuns   = 5
	leastFactor = 1.5
	// leastSlowdown, in microseconds, is more than the jitter of a write, which is part of each run time.
	leastSlowdown = 10_000
	// leastDeviations is how many standard errors a rise of failures must have. It is high because hundreds of hours are tried.
	leastDeviations = 4
)

// Slower returns since when the runs take longer, or nil.
func (s Series) Slower() *Change {
	return s.clearest(func(before, after rows.KindCounts) (factor, evidence float64) {
		was := max(float64(before.RunTime)/float64(before.Runs), 1)
		// One run that has hung does not make a kind slower.
		is := float64(after.RunTime-after.LongestRun) / float64(after.Runs-1)
		if is-was < leastSlowdown {
			return 0, 0
		}
		return is / was, (is - was) * weight(before, after)
	})
}

// FailsMore returns since when a larger share of the runs fails, or nil.
func (s Series) FailsMore() *Change {
	return s.clearest(func(before, after rows.KindCounts) (factor, evidence float64) {
		was := float64(before.Failed) / float64(before.Runs)
		is := float64(after.Failed) / float64(after.Runs)
		if is <= was || after.Failed < leastRuns {
			return 0, 0
		}
		share := float64(before.Failed+after.Failed) / float64(before.Runs+after.Runs)
		deviations := (is - was) * weight(before, after) / math.Sqrt(share*(1-share))
		if deviations < leastDeviations {
			return 0, 0
		}
		// Without an earlier failure, the factor would be infinite.
		return is / max(was, 0.01), deviations
	})
}

// weight is the inverse of the standard error of a difference between the means of two parts, for a variance of 1.
func weight(a, b rows.KindCounts) float64 {
	return math.Sqrt(float64(a.Runs) * float64(b.Runs) / float64(a.Runs+b.Runs))
}

// clearest returns the change with the most evidence, or nil.
func (s Series) clearest(judge func(before, after rows.KindCounts) (factor, evidence float64)) *Change {
	after := make(Series, len(s)+1)
	for i := len(s) - 1; i >= 0; i-- {
		after[i] = after[i+1]
		after[i].Add(s[i])
	}
	var best *Change
	var most float64
	var before rows.KindCounts
	for i, hour := range s {
		if hour.Runs > 0 && min(before.Runs, after[i].Runs) >= leastRuns {
			if factor, evidence := judge(before, after[i]); factor >= leastFactor && evidence > most {
				most = evidence
				best = &Change{i, before, after[i], factor}
			}
		}
		before.Add(hour)
	}
	return best
}
