package steps

import (
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/replay"
)

// A replayed step ends at once, and would win every race against a timer. So a call that a timer may have caused gets a marker in the
// journal, and a replay holds back later outcomes until the handler has made that call again.

const (
	// reactionTime is how soon after an outcome, or after another call, a call counts as a direct consequence of that.
	reactionTime = 20 * time.Millisecond
	maxHold      = 10 * time.Minute
)

// timing is what a run knows about late calls. run.mu guards it.
type timing struct {
	lateCalls *replay.LateCalls
	// open has the calls that are not done, the oldest first, and some others between them.
	open []*call
	// given is the highest order that the handler has got, and givenAt the time of its last outcome.
	given   int32
	givenAt time.Time
	// heldFor is the call that outcomes wait for, until heldUntil.
	heldFor   *replay.LateCall
	heldUntil time.Time
}

func (t *timing) noteOutcome(s *v1.Step, now time.Time) {
	t.given = max(t.given, s.GetOrder())
	t.givenAt = now
}

// lateness returns how long after the last open call one is made, if that is late.
func (t *timing) lateness(now time.Time) (delay time.Duration, late bool) {
	for len(t.open) > 0 && t.open[0].done {
		t.open = t.open[1:]
	}
	for len(t.open) > 0 && t.open[len(t.open)-1].done {
		t.open = t.open[:len(t.open)-1]
	}
	if len(t.open) == 0 || now.Sub(t.open[0].began) < reactionTime || now.Sub(t.givenAt) < reactionTime {
		return 0, false
	}
	return now.Sub(t.open[len(t.open)-1].began), true
}

// noteCalls marks the calls of a new waiter if they are late. The caller holds mu.
func (r *run) noteCalls(w *waiter) {
	first := w.calls[0]
	if delay, late := r.lateness(first.began); late && r.parallel {
		if name := r.lateCalls.Mark(r.journal, first.stored, r.given); name != "" {
			r.abandoned = append(r.abandoned, &call{plan: plan{kind: v1.StepType_STEP_TYPE_SLEEP}, naming: naming{name, name}, elapsed: delay})
		}
	}
	for _, c := range w.calls {
		r.lateCalls.Called(c.stored)
	}
	r.open = append(r.open, w.calls...)
	if r.heldFor != nil {
		r.advance()
	}
}

// holdsOutcomes reports whether the next outcome waits for a late call. The caller holds mu.
func (r *run) holdsOutcomes(now time.Time) bool {
	expected := r.lateCalls.Before(r.next().GetOrder())
	if expected != nil && expected != r.heldFor {
		r.heldUntil = now.Add(min(expected.Delay+firstMaxWait, maxHold, r.TimeLeft()/2))
	}
	if expected != nil && !now.Before(r.heldUntil) {
		r.Warn("an earlier run had called a step by now; if a timer decides that, both branches may run", "step", expected.Label)
		r.lateCalls.GiveUp()
		expected = nil
	}
	r.heldFor = expected
	if expected == nil {
		r.heldUntil = time.Time{}
	}
	return expected != nil
}
