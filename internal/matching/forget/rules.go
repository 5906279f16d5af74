package forget

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// firstRecheck and lastRecheck bound how long a result outlasts its last dependent, in nanoseconds.
	firstRecheck, lastRecheck = int64(5 * time.Second), int64(10 * time.Minute)
	// addTime is how long a reader counts although its task cannot be found. It is registered before it is stored.
	addTime = int64(time.Minute)
)

// withoutResult returns what stays of a task that is due in the lane of results. needed says that a dependent may still read it.
func withoutResult(k rows.Kept, now int64, needed bool) *rows.Kept {
	if needed {
		k.RecheckAt = now + min(max((now-k.ResultUntil)/4, firstRecheck), lastRecheck)
		return &k
	}
	k.ResultSize, k.RecheckAt = 0, 0
	return unlessOver(k, now)
}

// withoutBody returns what stays of a task that is no longer kept whole.
func withoutBody(k rows.Kept, now int64) *rows.Kept {
	k.BodyUntil, k.BodySize, k.Failures, k.StartedAt, k.Worker, k.Version = 0, 0, 0, 0, "", ""
	return unlessOver(k, now)
}

func unlessOver(k rows.Kept, now int64) *rows.Kept {
	if !k.HasResult() && !k.Whole() && now >= k.CompletedAt+rows.OutcomeWindow {
		return nil
	}
	return &k
}
