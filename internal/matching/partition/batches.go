package partition

import (
	"maps"
	"math/bits"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Batch is one write: rows, and the requests to answer once they are durable.
type Batch struct {
	rows.Batch
	// Requests are answered by the runner when the batch is durable, and by the partition when it fails.
	Requests []*Request
	ended    []byte // ids and sequence numbers of tasks that it ends; see sweep.go
	number   uint64
	granted  int              // bytes of the bodies that it leases
	moved    int              // bytes of the bodies that the store copies for it
	used     allowance.Report // of the queue's limit, when the batch was closed
	// Told belongs to the runner, which sets it when the outcome is known. The partition only resets it.
	Told atomic.Bool
}

// open returns the batch that takes the next operation. A change must call it before it alters memory. If the current
// batch is full, it is closed here, and its meta row is made from memory as it is now; it must not include a change
// whose rows are in the next batch.
func (c *Partition) open() *Batch {
	if n := len(c.pending); n > 0 {
		// A batch without operations is never written, so it must not be closed: closing gives it a number, and the
		// store would wait for that number. It can be over the limit from the start if the limit is tiny.
		if b := c.pending[n-1]; b.Ops == 0 || len(b.Args)+b.moved < c.limits.BatchBytes {
			return b
		}
	}
	if n := len(c.pending); n > 0 {
		c.closeBatch(c.pending[n-1])
	}
	b := c.newBatch()
	c.pending = append(c.pending, b)
	return b
}

// openRows is open for the parts of the partition.
func (c *Partition) openRows() *rows.Batch { return &c.open().Batch }

// turn returns what the parts of the partition know of it.
func (c *Partition) turn() turn.State {
	return turn.State{Now: c.now, Newest: c.batches, Durable: c.durable, Idle: c.inFlight+len(c.pending) == 0, Closing: c.closing}
}

func (c *Partition) newBatch() *Batch {
	var b *Batch
	if n := len(c.free); n > 0 {
		b, c.free = c.free[n-1], c.free[:n-1]
	} else {
		b = &Batch{}
	}
	b.Ops, b.granted, b.moved = 0, 0, 0
	b.Told.Store(false)
	b.ended, b.used = b.ended[:0], allowance.Report{}
	// This number orders batches in memory. It is not the one that the store checks, which only batches with operations
	// get, in closeBatch.
	c.batches++
	b.number = c.batches
	b.Begin(c.hash, c.m.UID, c.m.RangeID, c.key)
	b.SeparateBodies = c.separatesBodies
	return b
}

// closeBatch adds the rows that each batch ends with, and the meta row.
func (c *Partition) closeBatch(b *Batch) {
	c.noteEnded(b)
	c.keys.Flush(&b.Batch, c.m.UID)
	c.kindStats.Flush(&b.Batch, c.m.UID)
	c.noteTime(b)
	c.noteAlarm(b)
	c.storeLimit(b)
	c.notePriorities()
	if c.m.Length() == 0 {
		c.m.Spared = rows.Spared{} // It goes by sequence numbers, and so can have missed a task.
	}
	// From here on the batch has to be written. The store accepts no other one with this number, and none after it.
	c.m.Batch++
	b.Seal(&c.m)
	c.pendingBytes += len(b.Args)
}

// take returns the next batch to write, or nil.
func (c *Partition) take() *Batch {
	for len(c.pending) > 0 {
		b := c.pending[0]
		// Nothing has to be written for these requests, but their answers may rest on changes in earlier batches, which
		// can still fail: that no task is ready, for example, because the last one has just been leased. So they are
		// answered when no write is under way. An empty batch is always the last one, so it holds up no other.
		if b.Ops == 0 {
			if c.inFlight > 0 {
				return nil
			}
			for _, r := range b.Requests {
				c.answerNow(r, nil)
			}
			c.pop()
			c.recycle(b)
			continue
		}
		// While the limit is reached, the last batch stays open and grows. So a slow store gets fewer and larger
		// writes.
		if c.inFlight >= c.limits.WritesInFlight {
			return nil
		}
		// All batches but the last one were closed when the next one was opened.
		if len(c.pending) == 1 {
			c.closeBatch(b)
		}
		c.pendingBytes -= len(b.Args)
		c.pop()
		c.inFlight++
		return b
	}
	return nil
}

func (c *Partition) pop() {
	n := copy(c.pending, c.pending[1:])
	c.pending[n] = nil
	c.pending = c.pending[:n]
}

// recycle keeps the memory of a batch for another one. The requests must have been answered.
func (c *Partition) recycle(b *Batch) {
	clear(b.Requests)
	b.Requests = b.Requests[:0]
	// One huge task must not leave its memory with a small queue.
	if len(c.free) < 8 && cap(b.Args) <= 4<<20 {
		c.free = append(c.free, b)
	}
}

// notePriorities updates what the meta row says about the priorities.
func (c *Partition) notePriorities() {
	for used := c.m.Used; used != 0; used &= used - 1 {
		i := bits.TrailingZeros8(used)
		c.m.Priorities[i].Base = c.ready.Base(uint8(i))
	}
	// The low marks may lag behind, so they are computed only once in a while: Low looks at every key. Waiting for
	// half as many tasks as there are keys makes that a constant cost for each task.
	if c.lowAfter > 0 {
		return
	}
	c.lowAfter = max(c.ready.Keys()/2, 100)
	for i := range c.m.Priorities {
		if c.m.Used&(1<<i) != 0 {
			c.m.Priorities[i].Low = c.ready.Low(uint8(i))
		}
	}
}

// hideFresh makes reads of the backlog ignore a task that batch b takes out of it.
func (c *Partition) hideFresh(seq uint64, b *Batch) {
	if c.removedFresh == nil {
		c.removedFresh = map[uint64]removal{}
	}
	c.removedFresh[seq] = removal{batch: b.number}
}

// removal says that a batch takes a task from its position in the backlog.
type removal struct {
	batch uint64
	to    rows.Location // its new position, if it has only changed its priority
}

// leftBacklog reports whether a task that a read has found at a position of the backlog no longer waits there.
func (c *Partition) leftBacklog(seq uint64, loc rows.Location) bool {
	r, removed := c.removedFresh[seq]
	return removed && r.to != loc || c.leases.bySeq[seq] != nil
}

// trimHidden forgets rows that no read can return any more: their deletion is durable, and no read that began before
// that is under way.
func (c *Partition) trimHidden() {
	c.trimReplaced()
	c.timers.TrimDeleted(c.durable)
	if len(c.removedFresh) > 0 && !c.ready.Reading() {
		maps.DeleteFunc(c.removedFresh, func(_ uint64, r removal) bool { return r.batch <= c.durable })
	}
}

// written takes the end of a batch that is durable. The runner has answered its requests already.
func (c *Partition) written(b *Batch) {
	c.inFlight--
	c.grantedBytes -= b.granted
	// Batches become durable in order, but the runner may hear of them in another one.
	c.durable = max(c.durable, b.number)
	c.limit.durable(b)
	// A read that begins from now on sees the rows of this batch, so nothing has to be corrected for it.
	c.timers.Durable(b.number)
	c.ready.Durable(c.durable)
	c.trimHidden()
	c.recycle(b)
}

// writeFailed takes the end of a batch that may not be durable. The batches after it are not recalled: this one may
// have arrived all the same, and then they can arrive too, each with an outcome of its own for its callers.
func (c *Partition) writeFailed(b *Batch, err error) {
	c.inFlight--
	for _, r := range b.Requests {
		c.answerNow(r, err)
	}
	c.fail(err)
}
