package switchyard

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// HoldQueue is like Snooze, and also keeps all workers from getting tasks of the
// queue for d, but at most for a day. Return it when a service answers with 429.
func HoldQueue(d time.Duration) error { return holdError{snooze: snoozeError(max(d, 0))} }

// HoldFairnessKey is like HoldQueue, for the tasks with the same fairness key.
func HoldFairnessKey(d time.Duration) error {
	return holdError{snooze: snoozeError(max(d, 0)), key: true}
}

type holdError struct {
	snooze snoozeError
	key    bool
}

func (e holdError) Error() string {
	return fmt.Sprintf("switchyard: held back for %v", time.Duration(e.snooze))
}
func (e holdError) Unwrap() error { return e.snooze }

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

// hold asks the server for a hold, and hands back the tasks here that it covers.
func (w *Worker) hold(job *Job, h holdError) {
	c := w.client
	request := &v1.HoldQueueRequest{Namespace: c.opts.namespace, Queue: job.source.queue, Duration: durationpb.New(time.Duration(h.snooze))}
	if h.key {
		request.FairnessKey = new(job.FairnessKey)
	}
	covered := func(other *Job) bool {
		return other.source == job.source && (!h.key || other.FairnessKey == job.FairnessKey)
	}
	// They must not start meanwhile, and would come back if they were released before the hold.
	waiting := w.jobs.remove(covered)
	ctx, cancel := context.WithTimeout(w.results.ctx, untilExtension(job.lease))
	defer cancel()
	err := c.do(ctx, "hold queue", quote(request.Queue), func(ctx context.Context, _ bool) error {
		_, err := c.queues.HoldQueue(ctx, request)
		return err
	})
	if err != nil {
		w.log.write(slog.LevelWarn, "hold", "cannot hold back other tasks; snoozing only this one", "id", job.ID, "kind", job.Kind, "error", err)
	}
	for _, other := range append(waiting, w.jobs.remove(covered)...) {
		w.results.release(other)
	}
}
