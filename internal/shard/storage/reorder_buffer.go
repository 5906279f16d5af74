package storage

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// turnTime is how long a chunk waits for its predecessors.
const turnTime = 2 * time.Second

// reorderBuffer passes the chunks of a bucket to the log in the order of their numbers, even if
// their messages arrive in another order. It is in memory only: a new master starts from what
// the log says.
type reorderBuffer struct {
	mu      sync.Mutex
	buckets map[shard.BucketID]*arrival
}

// arrival is how far the chunks of one transfer have got.
type arrival struct {
	transfer uint64
	next     uint64        // the next chunk to be logged
	moved    chan struct{} // closed when next changes; nil when nobody waits
}

func (a *arrival) advance(to uint64) {
	a.next = to
	if a.moved != nil {
		// Closing wakes all waiting chunks, because any of them may be the next one.
		close(a.moved)
		a.moved = nil
	}
}

// enter waits until all earlier chunks have been passed on, and calls let, which must be quick. A
// chunk that was passed on before, or belongs to a transfer that is over, does not wait: the log
// decides about it. taken returns the bucket's row, as far as commands have been applied.
func (as *reorderBuffer) enter(ctx context.Context, b shard.BucketID, transfer, seq uint64, taken func() shard.Row, let func()) error {
	deadline := time.NewTimer(turnTime)
	defer deadline.Stop()
	as.mu.Lock()
	for {
		a := as.buckets[b]
		if a == nil || a.transfer < transfer {
			// The transfer is new, or this member has just become the master. In the second case,
			// the log says which chunks have been taken.
			a = &arrival{transfer: transfer}
			if row := taken(); row.Transfer == transfer {
				a.next = row.Taken.Chunks
			}
			if as.buckets == nil {
				as.buckets = map[shard.BucketID]*arrival{}
			}
			if old := as.buckets[b]; old != nil {
				old.advance(old.next) // chunks of the old transfer need not wait any more
			}
			as.buckets[b] = a
		}
		if a.transfer > transfer || seq <= a.next {
			// The lock is held meanwhile. The engine keeps the order in which commands are
			// proposed, so the chunks are in the log in the order in which they pass here.
			let()
			if a.transfer == transfer && seq == a.next {
				a.advance(seq + 1)
			}
			as.mu.Unlock()
			return nil
		}
		if a.moved == nil {
			a.moved = make(chan struct{})
		}
		moved := a.moved
		as.mu.Unlock()
		select {
		case <-moved:
		// The predecessor's message may be lost. This error makes the source repeat the chunk, and
		// by then the predecessor has usually been repeated too.
		case <-deadline.C:
			return early(b, transfer, seq)
		case <-ctx.Done():
			return ctx.Err()
		}
		as.mu.Lock()
	}
}

// early is the error of a chunk whose predecessor is missing. It can be sent again.
func early(b shard.BucketID, transfer, seq uint64) error {
	return &shard.Error{Code: shard.Overloaded, Bucket: b, Reason: fmt.Sprintf("received chunk %d of transfer %d, but an earlier chunk is missing", seq, transfer)}
}

// failed records that a chunk was passed on but did not get into the log.
func (as *reorderBuffer) failed(b shard.BucketID, transfer, seq uint64) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if a := as.buckets[b]; a != nil && a.transfer == transfer && a.next > seq {
		// Later chunks may already have passed and will be refused too. All of them are sent again,
		// and wait for this one.
		a.next = seq
	}
}

// forget drops the buckets for which keep returns false.
func (as *reorderBuffer) forget(keep func(shard.BucketID) bool) {
	as.mu.Lock()
	defer as.mu.Unlock()
	for b, a := range as.buckets {
		if !keep(b) {
			// This wakes the chunks that are waiting for their turn, which will never come.
			a.advance(a.next)
			delete(as.buckets, b)
		}
	}
}
