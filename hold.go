package switchyard

import (
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// HoldQueue is like Snooze, and also keeps all workers from getting tasks of the
// queue for d, but at most for a day. Return it when a service answers with 429.
func HoldQueue(d time.Duration) error { return taskerr.Hold{For: taskerr.Snooze(max(d, 0))} }

// HoldFairnessKey is like HoldQueue, for the tasks with the same fairness key.
func HoldFairnessKey(d time.Duration) error {
	return taskerr.Hold{For: taskerr.Snooze(max(d, 0)), Key: true}
}

// HoldLimit is like HoldQueue, for all queues that share the limit of the task's
// queue. A queue without a limit is held itself. Limits.Resume ends it early.
func HoldLimit(d time.Duration) error {
	return taskerr.Hold{For: taskerr.Snooze(max(d, 0)), Limit: true}
}

// ParseRetryAfter reads the HTTP header Retry-After, which has seconds or a date,
// for RetryAfter, Snooze and HoldQueue. A date in the past gives 0.
func ParseRetryAfter(header string) (d time.Duration, ok bool) {
	header = strings.TrimSpace(header)
	if seconds, err := strconv.ParseFloat(header, 64); err == nil && seconds >= 0 && seconds <= math.MaxInt32 {
		return time.Duration(seconds * float64(time.Second)), true
	}
	at, err := http.ParseTime(header)
	return max(time.Until(at), 0), err == nil
}

// Hold keeps tasks of a queue from being delivered. Queues.Resume ends it early.
type Hold struct {
	// FairnessKey is nil for the whole queue.
	FairnessKey *string
	Until       time.Time
}

func holdsOf(holds []*v1.QueueHold) (out []Hold) {
	for _, h := range holds {
		out = append(out, Hold{h.FairnessKey, timeOf(h.Until)})
	}
	return out
}
