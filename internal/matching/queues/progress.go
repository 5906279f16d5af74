package queues

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// progress is what a purge or a redrive has done so far. It is safe for concurrent use.
type progress struct {
	tasks  atomic.Int64
	unsure atomic.Bool // a partition may have changed more tasks
}

// note takes the answer of a partition.
func (p *progress) note(tasks int64, err error) {
	p.tasks.Add(tasks)
	if reason.Of(err) == reason.OutcomeUnknown {
		p.unsure.Store(true)
	}
}

// failed returns the error for the caller, who would take a refusal to mean that nothing was done.
func (p *progress) failed(operation string, err error) error {
	if p.tasks.Load() == 0 && !p.unsure.Load() {
		return err
	}
	cause := reason.From(err)
	return reason.New(codes.Unavailable, reason.OutcomeUnknown, cause.Meta(),
		"the %s stopped partway, after %d or more tasks: %v", operation, p.tasks.Load(), cause)
}

// changeEach is each for calls that change tasks. After an error no more of them begin, but those under way are not
// cancelled, because nobody would know what they have done.
func (q *Queues) changeEach(ctx context.Context, n int32, fn func(n int32) error) error {
	return q.each(ctx, n, func(ctx context.Context, n int32) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return fn(n)
	})
}
