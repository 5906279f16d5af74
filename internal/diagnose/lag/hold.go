package lag

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Hold sums up the holds of a queue, with which workers back off from a service. Unlike a pause, a hold ends by itself, and nobody
// has chosen to let the tasks be late.
type Hold struct {
	// Until is the end of the hold of the whole queue, or zero.
	Until time.Time
	// Keys is the number of fairness keys with holds. The last of those ends at KeysUntil, and is that of Key, if that is known.
	Keys      int64
	KeysUntil time.Time
	Key       *string
}

func (h Hold) whole() bool { return !h.Until.IsZero() }

// keysBackOff reports whether holds are the limit that keeps tasks back. To a partition, the hold of a key is a rate limit of 0.
func (q *queue) keysBackOff(limit Cause) bool {
	return limit == RateLimit && q.Hold.Keys > 0 && q.Throttle.ForGood && q.RateLimit != 0 && !q.atRateLimit()
}

func (q *queue) queueHold() finding.Finding {
	return finding.Finding{Cause: finding.BackingOff, Until: q.Hold.Until, Time: max(q.Hold.Until.Sub(q.Now), 0)}
}

func (q *queue) keyHolds() finding.Finding {
	h := q.Hold
	f := finding.Finding{Cause: finding.KeysBackingOff, Keys: h.Keys, Until: h.KeysUntil, Time: max(h.KeysUntil.Sub(q.Now), 0)}
	if h.Keys == 1 && h.Key != nil {
		f.Keys = 0
		f.Name = *h.Key
	}
	return f
}

// judgeHolds reports the holds of keys, unless they are the cause, or end within that of the whole queue.
func (q *queue) judgeHolds() {
	if q.Hold.KeysUntil.After(q.Hold.Until) && !finding.Has(q.Findings, finding.KeysBackingOff) {
		q.report(q.keyHolds())
	}
	if q.Cause == BackingOff && q.CappedBy == RateLimit {
		q.CappedBy = BackingOff
	}
}
