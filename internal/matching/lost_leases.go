package matching

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// lostPerView is how many lost leases share a view. Each view waits for a round of the replica set, and a worker that repeats a
// request has lost all of its leases.
const lostPerView = 256

// whyLost explains for each lease token why it is no longer valid.
func (e *Engine) whyLost(ctx context.Context, r background.Partition, tokens []routing.Token) (all []error, _ error) {
	for some := range slices.Chunk(tokens, lostPerView) {
		whys, err := background.View(ctx, r, func(v *storage.View) (whys []error, _ error) {
			for _, t := range some {
				why, err := e.explainLoss(v, r, t)
				if err != nil {
					return nil, err
				}
				whys = append(whys, why)
			}
			return whys, nil
		})
		if err != nil {
			return nil, e.StoreError(err)
		}
		all = append(all, whys...)
	}
	return all, nil
}

func (e *Engine) explainLoss(v rows.View, r background.Partition, t routing.Token) (why, err error) {
	f, ok, err := rows.FindTask(v, r.UID(), t.ID)
	if err != nil {
		return nil, err
	}
	timeout, err := e.passedTimeout(v, r, t, &f)
	if err != nil {
		return nil, err
	}
	id := t.ID.String()
	meta := map[string]string{"task": id}
	switch {
	case !ok || f.Seq != t.Seq:
		why = reason.New(codes.NotFound, reason.TaskNotFound, meta, "task %s does not exist; tasks are remembered for 10 minutes after their end", id)
	case f.Gone:
		why = apierr.GoneError(id, &f)
	case f.State == rows.StoredDead && timeout > 0:
		why = reason.New(codes.FailedPrecondition, reason.TaskDead, meta,
			"task %s is dead, and its last attempt has run beyond its timeout of %v; redrive it to run it again", id, timeout)
	case timeout > 0:
		why = reason.New(codes.FailedPrecondition, reason.LeaseLost, meta,
			"an attempt of task %s has run beyond its timeout of %v, and another worker may have the task; finish sooner, or raise the timeout", id, timeout)
	case f.State == rows.StoredDead:
		why = reason.New(codes.FailedPrecondition, reason.TaskDead, meta, "task %s is dead after %d attempts; redrive it to run it again", id, f.Attempt)
	default:
		why = reason.New(codes.FailedPrecondition, reason.LeaseLost, meta,
			"the lease of task %s has expired or was released, and another worker may have the task; use a longer lease time, or extend leases earlier", id)
	}
	return why, nil
}

// passedTimeout returns the timeout of a task if its last attempt has run beyond it, and otherwise 0.
func (e *Engine) passedTimeout(v rows.View, r background.Partition, t routing.Token, f *rows.Found) (time.Duration, error) {
	timeout := cmp.Or(time.Duration(f.Body.Extensions.Options().Timeout), r.Settings().Timeout)
	if timeout <= 0 || f.Gone {
		return 0, nil
	}
	_, until, _, err := rows.FindLate(v, t)
	err = cmp.Or(err, f.ReadErrorType(v, r.UID()))
	if f.ErrorType != api.ErrorTimeout && e.timeOf(r) < until {
		return 0, err
	}
	return timeout, err
}
