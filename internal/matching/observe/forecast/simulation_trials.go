package forecast

import (
	"math"
	"slices"
)

// A simulation of up to shortSteps is run trials times, with varying run times and arrivals.
const (
	shortSteps = 2000
	trials     = 7
)

// median returns the median of all trials, given the first. In a short wait the order of two events matters, and a single
// trial may hit the rare order.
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

// chance returns a number from 0 to 1. The sequence is fixed for each trial and evenly spread, so that two experiments
// differ much less than they would with random numbers.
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
	// A uniform distribution with the measured deviation, limited so that all times stay positive.
	s.chancy = true
	return s.w.runTime * (1 + min(s.w.spread*math.Sqrt(3), 0.95)*(2*s.chance()-1))
}
