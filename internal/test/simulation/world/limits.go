package world

import (
	"runtime/metrics"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// These limits are several times what a node needs under the heaviest plan.
const (
	maxTurnsPerSecond = 100_000
	maxDialsPerSecond = 300
	maxGoroutines     = 5_000
	// maxLiveBytes is for the whole run, in which killed processes keep their memory.
	maxLiveBytes = 1 << 30
)

// collectEvery is the number of turns between two garbage collections. Unlike the bytes allocated, it is the same in each
// repetition of a run.
const collectEvery = 150_000

type limits struct {
	turns     int64 // of all nodes
	collected int64 // turns at the last collection
}

// judgeLimits must be called once a second.
func (w *world) judgeLimits() {
	l := &w.limits
	for _, n := range w.nodes {
		s := n.server
		if s == nil {
			continue
		}
		turns := s.process.Turns - s.turns
		dials := n.host.Dials() - s.dials
		s.turns += turns
		s.dials += dials
		l.turns += turns
		switch {
		case turns > maxTurnsPerSecond:
			w.fail(verdict.Limits, "the goroutines of %s ran %d times in a second", n.name, turns)
		case dials > maxDialsPerSecond:
			w.fail(verdict.Limits, "%s tried to open %d connections in a second", n.name, dials)
		case s.process.Goroutines() > maxGoroutines:
			w.fail(verdict.Limits, "%s has %d goroutines", n.name, s.process.Goroutines())
		}
	}
	if l.turns-l.collected < collectEvery {
		return
	}
	l.collected = l.turns
	process.Collect()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if bytes := live[0].Value.Uint64(); bytes > maxLiveBytes {
		w.fail(verdict.Limits, "%d MiB of memory are in use", bytes>>20)
	}
}
