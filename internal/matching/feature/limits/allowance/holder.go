package allowance

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/retry"
)

// Holder is a partition's side of its allowance. All times are in nanoseconds of the partition's monotonic clock.
type Holder struct {
	now     Report // with all changes, also those that are not durable yet
	durable Report
	told    Report // what the root has heard of last
	granted uint64
	rate    float64

	asking bool
	former bool   // the limit has changed since the last question
	again  bool   // Retry has been called since the last question
	polls  bool   // the last question said that polls wait
	sent   Report // with it
	askAt  int64  // no question for more before this
	tellAt int64  // no mere report before this
	pause  time.Duration
}

const (
	// tellPause is the time after a question in which mere reports are held back: the next question would carry them.
	tellPause  = 100 * time.Millisecond
	firstPause = 100 * time.Millisecond
)

// NewHolder continues from what is stored. What the partition had been granted beyond that, it hears from the root. rate is
// the limit of the queue.
func NewHolder(from Report, rate float64) *Holder {
	return &Holder{now: from, durable: from, told: Report{UID: from.UID}, granted: from.Used + from.Returned, rate: rate, pause: firstPause}
}

// SetRate applies another limit. What is left of the one before is returned, because several partitions could otherwise
// start more at once than the new limit allows.
func (h *Holder) SetRate(rate float64) {
	h.rate, h.former = rate, h.asking
	h.Return()
	h.Retry()
}

// Left returns how many tasks may be started.
func (h *Holder) Left() uint64 { return h.granted - h.now.Used - h.now.Returned }

// Use counts a task that has been started. Left must be above 0.
func (h *Holder) Use() { h.now.Used++ }

// Return gives up what is left. The partition asks for more once that is durable, so the Report has to be stored soon.
func (h *Holder) Return() { h.now.Returned += h.Left() }

// Report returns what is to be stored after a change, in the same write as the lease that is counted.
func (h *Holder) Report() Report { return h.now }

// Stored says that a report is durable. Only then is the root told: it would otherwise grant something twice, if the write
// failed.
func (h *Holder) Stored(r Report) {
	h.durable.Used, h.durable.Returned = max(h.durable.Used, r.Used), max(h.durable.Returned, r.Returned)
}

// Asking reports whether the answer to a question for more is on its way.
func (h *Holder) Asking() bool { return (h.asking || h.returning()) && h.Left() == 0 }

// returning reports whether a return is being stored. A question before its end would find the root without what is returned.
func (h *Holder) returning() bool { return h.now.Returned != h.durable.Returned }

// Next returns the question to send now, if there is one. want is how many tasks could be started, and polls says that polls
// wait for them. The answer, or its loss, goes to Answered.
func (h *Holder) Next(now int64, want int, polls bool) (q Ask, ok bool) {
	if now < h.Wake(want, polls) {
		return Ask{}, false
	}
	if h.Left() > 0 {
		want = 0
	}
	if want > 0 {
		h.polls = polls
	}
	h.asking, h.sent, h.tellAt = true, h.durable, now+int64(tellPause)
	h.again = false
	return Ask{Report: h.durable, Rate: h.rate, Granted: h.granted, Want: want, Polls: polls}, true
}

// Wake returns when Next will have a question, and MaxInt64 if only an event can change that.
func (h *Holder) Wake(want int, polls bool) int64 {
	at := int64(math.MaxInt64)
	if h.asking || h.returning() {
		return at
	}
	if h.durable != h.told {
		at = max(h.tellAt, h.askAtAfterError())
	}
	if want > 0 && h.Left() == 0 {
		// With polls, the partition gets a place in line, and what others do not use is taken back for it. Such a
		// question also loads the root, so it is worth asking even if one without polls has just failed.
		if polls && !h.polls {
			return math.MinInt64
		}
		at = min(at, h.askAt)
	}
	return at
}

// askAtAfterError is askAt while the root cannot be reached, and otherwise no obstacle.
func (h *Holder) askAtAfterError() int64 {
	if h.pause > firstPause {
		return h.askAt
	}
	return math.MinInt64
}

// Answered takes the answer to the last question. err says that there was none. Afterwards the Report may have to be stored,
// as after Return.
func (h *Holder) Answered(now int64, a Answer, err error) {
	former := h.former
	h.asking, h.former = false, false
	if err != nil {
		if !h.again {
			h.askAt = now + int64(h.pause)
			h.pause = retry.Doubling(firstPause, maxWait).After(h.pause)
		}
		return
	}
	h.pause, h.told = firstPause, h.sent
	h.granted = max(h.granted, a.Granted)
	if a.Return || former {
		h.Return()
	}
	if h.askAt = now + int64(a.Wait); a.OtherLimit && !former {
		h.askAt = now + int64(firstPause)
	}
	if a.Wait > 0 {
		// Nothing flows in for what counts as held, so the root should hear of the last uses as soon as they are durable.
		h.tellAt = now
	}
}

// Retry lets the next question be sent at once, because the root or the limit has changed. That also holds if an
// earlier question has yet to fail.
func (h *Holder) Retry() {
	h.askAt, h.pause = 0, firstPause
	h.again = true
}
