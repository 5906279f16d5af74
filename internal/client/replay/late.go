package replay

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	latePrefix    = "switchyard:late "
	lateSeparator = " after "
	maxLabelBytes = 200
	// Markers must not fill a journal.
	maxMarkers     = 100
	crowdedJournal = 9000
)

// LateCall is a call that was made beside an open one, and not in reaction to an outcome. A timer may have caused it.
type LateCall struct {
	// Label is the name of its step, shortened if need be.
	Label string
	// After is the order of the last outcome that the handler had got.
	After int32
	// Delay is how long after the other call it was made.
	Delay time.Duration
}

// LateCalls has the markers of a journal's late calls. It is not safe for concurrent use.
type LateCalls struct {
	// called has the labels of all markers, and whether this run has made the call.
	called map[string]bool
	// expected is sorted by After.
	expected []*LateCall
}

// IsMarker reports whether an entry stands for a late call, and is no step.
func IsMarker(s *v1.Step) bool {
	return s.GetState() == v1.StepState_STEP_STATE_ABANDONED && strings.HasPrefix(s.GetName(), latePrefix)
}

// NewLateCalls reads the markers of a journal.
func NewLateCalls(stored *v1.Journal) *LateCalls {
	l := &LateCalls{called: map[string]bool{}}
	for _, s := range stored.GetSteps() {
		if c := parseMarker(s); c != nil {
			l.called[c.Label] = false
			l.expected = append(l.expected, c)
		}
	}
	slices.SortStableFunc(l.expected, func(a, b *LateCall) int { return cmp.Compare(a.After, b.After) })
	return l
}

func parseMarker(s *v1.Step) *LateCall {
	if !IsMarker(s) {
		return nil
	}
	rest := s.GetName()[len(latePrefix):]
	i := strings.LastIndex(rest, lateSeparator)
	if i < 0 {
		return nil
	}
	after, err := strconv.ParseInt(rest[i+len(lateSeparator):], 10, 32)
	if err != nil {
		return nil
	}
	return &LateCall{Label: rest[:i], After: int32(after), Delay: s.GetElapsed().AsDuration()}
}

func labelOf(step string) string {
	if len(step) <= maxLabelBytes {
		return step
	}
	return fmt.Sprintf("%.40s~%.8x", step, sha256.Sum256([]byte(step)))
}

// Called notes that the handler has called a step.
func (l *LateCalls) Called(step string) {
	label := labelOf(step)
	if _, marked := l.called[label]; marked {
		l.called[label] = true
	}
}

// Mark returns the name of the marker to record for a late call, or "" if it gets none.
func (l *LateCalls) Mark(j *Journal, step string, after int32) string {
	label := labelOf(step)
	if _, marked := l.called[label]; marked || j.Entry(step) != nil || len(l.called) >= maxMarkers || j.size() >= crowdedJournal {
		return ""
	}
	l.called[label] = true
	return fmt.Sprint(latePrefix, label, lateSeparator, after)
}

// Before returns a call that has to be made before the handler gets the outcome with an order, or nil.
func (l *LateCalls) Before(order int32) *LateCall {
	for len(l.expected) > 0 && l.called[l.expected[0].Label] {
		l.expected = l.expected[1:]
	}
	if len(l.expected) == 0 || l.expected[0].After >= order {
		return nil
	}
	return l.expected[0]
}

// GiveUp expects no further calls.
func (l *LateCalls) GiveUp() { l.expected = nil }
