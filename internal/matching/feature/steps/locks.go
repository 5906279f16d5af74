package steps

import (
	"context"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

// locks has the journals of a partition that are being edited, by the sequence numbers of their tasks.
type locks struct {
	mu    sync.Mutex
	bySeq map[uint64]*lock
}

// lock goes to its users in the order of their arrival, so that a stream of steps cannot keep out a signal.
type lock struct {
	turn  chan struct{}
	users int
}

// WithJournals runs fn, which writes, while nobody else edits some journals. It reorders seqs.
func WithJournals(ctx context.Context, p background.Partition, seqs []uint64, fn func(context.Context) error) error {
	return locked(ctx, p, seqs, func() error {
		// The locks must outlast the write, even if the caller leaves.
		ctx, cancel := context.WithTimeout(p.Alive(), background.StoreTimeout)
		defer cancel()
		err := fn(ctx)
		if err != nil && ctx.Err() != nil {
			p.Stop() // Only the next owner can tell what has become of the write.
			return background.ErrUnloaded
		}
		return err
	})
}

// locked runs fn while nobody else edits some journals. It reorders seqs.
func locked(ctx context.Context, p background.Partition, seqs []uint64, fn func() error) error {
	all := background.State[locks](p)
	slices.Sort(seqs) // One order for all rules out a deadlock.
	for _, seq := range slices.Compact(seqs) {
		l := all.addUsers(seq, 1)
		defer all.addUsers(seq, -1)
		select {
		case l.turn <- struct{}{}:
			defer func() { <-l.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return fn()
}

// addUsers changes the number of callers that hold or await a lock, and returns the lock. It exists exactly while it has users.
func (all *locks) addUsers(seq uint64, n int) *lock {
	all.mu.Lock()
	defer all.mu.Unlock()
	l := all.bySeq[seq]
	if l == nil {
		l = &lock{turn: make(chan struct{}, 1)}
		if all.bySeq == nil {
			all.bySeq = map[uint64]*lock{}
		}
		all.bySeq[seq] = l
	}
	l.users += n
	if l.users == 0 {
		delete(all.bySeq, seq)
	}
	return l
}
