package taskview

import (
	"cmp"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// Try is one attempt.
type Try struct {
	Number        int32
	Start, End    time.Time
	Worker, Error string
	// Version is that of the worker, if it has reported one.
	Version                             string
	Running, Lost, Completed, Cancelled bool
}

// Took returns how long the attempt has run.
func (t Try) Took() time.Duration { return t.End.Sub(t.Start) }

// Stop is a place on the track: one attempt, or several in a row that repeat the error of the stop above.
type Stop struct {
	// Tries has the newest first.
	Tries []Try
	// Waited is the time between the previous attempt and the first of these; 0 if that is unknown.
	Waited time.Duration
}

// Newest returns the last attempt of the stop.
func (s Stop) Newest() Try { return s.Tries[0] }

// Oldest returns the first attempt of the stop.
func (s Stop) Oldest() Try { return s.Tries[len(s.Tries)-1] }

// Longest returns the time of the slowest attempt.
func (s Stop) Longest() (d time.Duration) {
	for _, t := range s.Tries {
		d = max(d, t.Took())
	}
	return d
}

// Took says how long the attempts ran: "0.3 to 0.5 s".
func (s Stop) Took() string {
	shortest := show.Duration(slices.MinFunc(s.Tries, func(a, b Try) int { return cmp.Compare(a.Took(), b.Took()) }).Took())
	longest := show.Duration(s.Longest())
	switch {
	case shortest == longest:
		return longest
	case s.Longest() < time.Minute:
		return strings.TrimSuffix(shortest, " s") + " to " + longest
	}
	return "up to " + longest // Both ends would not fit.
}

// Workers returns the number of different workers.
func (s Stop) Workers() int {
	seen := map[string]bool{}
	for _, t := range s.Tries {
		seen[t.Worker] = true
	}
	return len(seen)
}

// Track returns the stops for the attempts of GetTask, the newest first. An attempt that is running counts until now.
func Track(attempts []*v1.Attempt, now time.Time) []Stop {
	var stops []Stop
	var later Try
	folding := false
	for _, a := range slices.Backward(attempts) {
		t := Try{
			Number: a.GetNumber(), Start: a.GetStartedAt().AsTime(), End: now, Worker: a.GetWorkerIdentity(), Error: a.GetError(),
			Running: a.GetOutcome() == v1.Attempt_OUTCOME_RUNNING, Lost: a.GetOutcome() == v1.Attempt_OUTCOME_LEASE_EXPIRED,
			Completed: a.GetOutcome() == v1.Attempt_OUTCOME_COMPLETED, Version: a.GetWorkerVersion(),
			Cancelled: a.GetOutcome() == v1.Attempt_OUTCOME_CANCELLED,
		}
		if a.GetEndedAt() != nil {
			t.End = a.GetEndedAt().AsTime()
		}
		// The newest of equal failures keeps a stop of its own, which shows the error.
		repeats := len(stops) > 0 && !later.Running && !later.Completed && !later.Cancelled && t.Number < later.Number && t.Lost == later.Lost && t.Error == later.Error
		if repeats && folding {
			stops[len(stops)-1].Tries = append(stops[len(stops)-1].Tries, t)
		} else {
			if len(stops) > 0 {
				stops[len(stops)-1].Waited = max(later.Start.Sub(t.End), 0)
			}
			stops = append(stops, Stop{Tries: []Try{t}})
		}
		later, folding = t, repeats
	}
	return stops
}
