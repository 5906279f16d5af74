package worker

import (
	"context"
	"log/slog"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// hold asks the server for a hold, and hands back the tasks here that it covers.
func (w *Worker) hold(job *Job, h taskerr.Hold) {
	c := w.client
	request := &v1.HoldQueueRequest{Namespace: c.Namespace, Queue: job.source.queue, Duration: durationpb.New(time.Duration(h.For))}
	if h.Key {
		request.FairnessKey = new(job.FairnessKey())
	}
	covered := func(other *Job) bool {
		// The worker does not know which of its queues share the limit.
		return h.Limit || (other.source == job.source && (!h.Key || other.FairnessKey() == job.FairnessKey()))
	}
	// They must not start meanwhile, and would come back if they were released before the hold.
	waiting := w.jobs.remove(covered)
	ctx, cancel := context.WithTimeout(w.results.ctx, untilExtension(job.lease))
	defer cancel()
	if h.Limit {
		if err := c.Require(ctx, rpc.FeatureLimits, "HoldLimit"); err != nil {
			w.log.Write(slog.LevelWarn, "hold limit", "cannot hold the limit; holding only the queue", "id", job.ID(), "kind", job.Kind(), "error", err)
		} else {
			request.Limit = new(true)
		}
	}
	err := c.DoUrgently(ctx, "hold queue", strconv.Quote(request.Queue), func(ctx context.Context, _ bool) error {
		_, err := c.Queues.HoldQueue(ctx, request)
		return err
	})
	if err != nil {
		w.log.Write(slog.LevelWarn, "hold", "cannot hold back other tasks; snoozing only this one", "id", job.ID(), "kind", job.Kind(), "error", err)
	}
	for _, other := range append(waiting, w.jobs.remove(covered)...) {
		w.results.release(other)
	}
}
