package partition

import (
	"cmp"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// timeoutGrace is how long a lease outlasts its timeout, so that the worker can report where the handler was.
const timeoutGrace = int64(time.Second)

// setOptions gives a new lease the options of its task, with the timeout that applies.
func (c *Partition) setOptions(l *heldLease, body []byte) rows.Options {
	o := rows.BodyOptions(body)
	if c.m.Tagged {
		o.Timeout = cmp.Or(o.Timeout, int64(c.queue.Timeout))
		l.Extensions = l.Extensions.WithOptions(o)
	}
	return o
}

// endAt returns when a lease is taken back that would otherwise last until at. Its timeout is postponed by grace.
func (l *heldLease) endAt(at, grace int64) int64 { return min(at-grace, l.TimesOutAt()) + grace }

// timeLeft returns for how long the worker is told that it has the lease, in nanoseconds.
func (c *Partition) timeLeft(l *heldLease) int64 { return min(l.Deadline, l.TimesOutAt()) - c.time() }

// deferTimeout lets an attempt go on for at least d. It raises the lease's copy of the timeout, in whole seconds, so that the
// attempt keeps its start.
func (c *Partition) deferTimeout(l *heldLease, d time.Duration) {
	o := l.Extensions.Options()
	needed := time.Duration(c.ranFor(l)) + d
	if o.Timeout > 0 && time.Duration(o.Timeout) < needed {
		o.Timeout = int64((needed + time.Second - 1).Truncate(time.Second))
		l.Extensions = l.Extensions.WithOptions(o)
	}
}

// timeOut fails an attempt whose worker has not answered by its timeout. Unlike an expired lease, that is final.
func (c *Partition) timeOut(b *Batch, l *heldLease) {
	message := fmt.Sprintf("the attempt did not end within its timeout of %v", time.Duration(l.Extensions.Options().Timeout)) + l.verdict()
	c.measures.failed(l.taskKind())
	c.history.Finished(l.Identity, c.now, true)
	c.stats.count(c.now, StatFailed, 1)
	c.failAttempt(b, l, &settleItem{ErrorText: api.ErrorTimeout + ": " + message, ErrorParts: rows.ErrorParts{Type: api.ErrorTimeout, Message: message}})
}
