package partition

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Tasks whose time to live ends before a worker has started them go by themselves, also in a paused queue. Most of them
// may be only in the store, which orders them by that time (rows.ExpiredTasks). A sweep looks for them as Remove does:
// it begins a lookup, reads, and ends those that have not changed since.
//
// Some milliseconds pass until a sweep has ended a task. Whoever asks for the tasks of the partition in the meantime
// waits for the sweep, and so never sees a task that has expired, except one that awaitsDuplicates.

// expiry is the state of the sweeps.
type expiry struct {
	at      int64  // no time to live ends before this; unix nanoseconds
	busy    bool   // a sweep is under way
	look    uint64 // the number of its lookup
	after   uint64 // its read begins when this batch is durable
	reading bool
	// swept is the latest time that a read has covered. Its rows are deleted as a range, so no new row may be in it.
	swept int64
	// waiting are the requests that wait for the present sweep, and held those that came later.
	waiting, held []AnyRequest
}

// readExpired asks for the tasks whose time to live is over by now.
type readExpired struct{ now int64 }

// expires notes the end of a task's time to live, which the open batch adds.
func (c *Partition) expires(b *Batch, at int64, id [16]byte, seq uint64) {
	at = max(at, c.expiry.swept+1)
	b.PutExpiry(c.m.UID, at, seq, id)
	c.expiry.at = min(c.expiry.at, at)
}

// startTimeToLive gives the queue's time to live to a task that is about to stop waiting for others.
func (c *Partition) startTimeToLive(b *Batch, t *rows.StoredTask, body []byte) {
	at := max(c.wall, c.now, t.Held.At) + int64(c.queue.TimeToLive)
	c.storeBody(b, t, rows.BodyWithExpiry(body, at))
	c.expires(b, at, t.ID, t.Seq)
	c.unique.Waits(&b.Batch, t.Ref(), t.AddedAt, at)
}

// startExpiry begins a sweep if a time to live is over.
func (c *Partition) startExpiry() {
	e := &c.expiry
	if e.busy || c.early() < e.at {
		return
	}
	e.busy, e.reading = true, false
	e.look = c.lookups.Begin()
	// The read has to see everything that was added up to now. Later tasks set the time anew.
	e.after, e.at = c.batches, math.MaxInt64
	e.waiting, e.held = append(e.waiting, e.held...), nil
}

func (c *Partition) expiryWake() int64 {
	if c.expiry.busy {
		return rows.Never
	}
	return max(c.expiry.at-c.early(), 0)
}

type expiredTasks struct{ rows.Expired }

func (e expiredTasks) step(c *Partition) { c.gotExpired(e.Expired) }

// planExpiry asks for the read of a sweep.
func (c *Partition) planExpiry() {
	e := &c.expiry
	if !e.busy || e.reading || !c.turn().Readable(e.after) {
		return
	}
	e.reading, e.swept = true, max(e.swept, c.early())
	c.reads = append(c.reads, readExpired{now: e.swept})
}

func (c *Partition) gotExpired(r rows.Expired) {
	if !c.ended() {
		return
	}
	e := &c.expiry
	for i := range r.Tasks {
		switch t := &r.Tasks[i]; {
		case c.lookups.ChangedSince(e.look, t.Seq):
			// It may only have moved from one kind of waiting to another, so the next sweep looks at it again.
			c.expires(c.open(), e.swept, t.ID, t.Seq)
		case max(t.At, t.Held.At) > c.wall && c.awaitsDuplicates(t.Constraints, t.ExpiresAt):
			c.expires(c.open(), e.swept+relayPause, t.ID, t.Seq)
		default:
			c.endStored(&t.StoredTask, rows.EndingExpired)
			c.stats.countExpired(c.now)
		}
	}
	if r.End != nil {
		c.open().DeleteExpiries(c.m.UID, r.End)
	}
	c.lookups.End()
	e.busy, e.at = false, min(e.at, r.Next)
	// There are more that were over when the sweep began.
	if r.Next <= e.swept {
		return
	}
	free := e.waiting
	e.waiting = nil
	if c.early() < e.at {
		free = append(free, e.held...)
		e.held = nil
	}
	for _, ev := range free {
		ev.step(c)
	}
}

// waitsForExpiry holds back a request for the tasks of the partition while some have expired and are still here.
func (c *Partition) waitsForExpiry(ev AnyRequest) bool {
	e := &c.expiry
	if !e.busy && c.early() < e.at {
		return false
	}
	switch ev := ev.(type) {
	case *BeginLookup:
		e.held = append(e.held, ev)
	case *Barrier:
		e.held = append(e.held, ev)
	case *Describe:
		e.held = append(e.held, ev)
	case *Drop:
		e.held = append(e.held, ev)
	default:
		return false
	}
	return true
}
