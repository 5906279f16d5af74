package election

import "time"

const (
	// maxHoldDoublings bounds the wait between attempts to give way.
	maxHoldDoublings = 4
	// calmHolds is for how many holds a member must not be outdone before its earlier attempts are forgotten.
	calmHolds = 3
	// longestLag is how far a successor may be behind if there is no better one.
	longestLag = 5 * time.Second
)

// Tenure decides when a master gives way to a fitter member: after it has been outdone without a break for longer than any
// pause or restart makes it seem so. An attempt holds up writes, so the wait doubles while attempts do not help.
type Tenure struct {
	Patience Patience

	// since is when the present wait began, or zero, and outdone is when this member last was that.
	since, outdone time.Time
	attempts       int
	// overdue says that the wait is over, but no fitter member has caught up.
	overdue bool
	// mark is a recent commit index, and marked its time.
	mark   uint64
	marked time.Time
}

// Mark returns the entry that a member must have to count as caught up.
func (t *Tenure) Mark() uint64 { return t.mark }

// Advance takes the commit index at every tick. The mark stays while a hand-over is overdue: a member that commits do not wait for
// can be a sync or two behind all the time, and would never reach the newest one on a slow disk.
func (t *Tenure) Advance(committed uint64, now time.Time) {
	if !t.overdue || now.Sub(t.marked) >= longestLag {
		t.mark = committed
		t.marked = now
	}
}

// Observe takes a survey of the master, and returns the member to hand over to now, if any.
func (t *Tenure) Observe(s Survey, master string, now time.Time) (successor string, ok bool) {
	if !s.Outdone(master) {
		t.Reset()
		return "", false
	}
	hold := t.Patience.hold()
	if t.since.IsZero() {
		t.since = now
		if now.Sub(t.outdone) >= calmHolds*hold {
			t.attempts = 0
		}
	}
	t.outdone = now
	// Adds fail while the master's disk is full, and no pause or restart makes it seem so.
	urgent := t.attempts == 0 && s.member(master).Full
	if !urgent && now.Sub(t.since) < hold<<min(max(t.attempts-1, 0), maxHoldDoublings) {
		return "", false
	}
	successor, ok = s.Successor(master)
	t.overdue = !ok
	if ok {
		t.attempts++
		t.since = now
	}
	return successor, ok
}

// Reset notes that this member is not the master, or that no other one is fitter.
func (t *Tenure) Reset() {
	t.since = time.Time{}
	t.overdue = false
}
