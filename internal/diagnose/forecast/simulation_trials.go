package forecast

import (
	"math"
	"slices"
)

// A simulation of up to shortSteps is repeated with other run times and arrivals, until there are so many trials.
const (
	shortSteps = 2000
	trials     = 7
)

// median returns the middle one of the results of all trials, of which the first is known. In a short wait it matters
// which of two things happens first, and a single trial may hit upon the rare order.
func (w *world) median(due, first float64) float64 {
	all := []float64{first}
	for trial := 2; trial <= trials; trial++ {
		if s := newSimulation(w, due, 1, trial); s.run(2*shortSteps) && !math.IsInf(s.now, 1) {
			all = append(all, s.now)
		}
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// chance returns a number from 0 to 1. The numbers of a trial are always the same, and any stretch of them is spread
// evenly, so that their sums differ much less between two experiments than those of dice would.
func (s *simulation) chance() float64 {
	s.draws++
	_, u := math.Modf(float64(s.draws)*math.Phi + float64(s.trial)/trials)
	return u
}

// runTime returns how long the next task takes.
func (s *simulation) runTime() float64 {
	if s.batch > 1 || s.w.spread < noticeable || s.trial == 0 {
		return s.w.runTime
	}
	// An even distribution with the measured deviation, as far as that leaves all times positive.
	s.chancy = true
	return s.w.runTime * (1 + min(s.w.spread*math.Sqrt(3), 0.95)*(2*s.chance()-1))
}
