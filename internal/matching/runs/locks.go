package runs

import (
	"context"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/job"
)

// locks has the journals of a partition that are being edited, by the sequence numbers of their tasks.
type locks struct {
	mu   sync.Mutex
	held map[uint64]*lock
}

// lock goes to its users in the order of their arrival, so that a stream of steps cannot keep out a signal.
type lock struct {
	turn  chan struct{}
	users int
}

// locked runs fn while nobody else edits some journals. It reorders seqs.
func locked(ctx context.Context, p job.Partition, seqs []uint64, fn func() error) error {
	all := job.State[locks](p)
	slices.Sort(seqs) // One order for all rules out a deadlock.
	for _, seq := range slices.Compact(seqs) {
		l := all.use(seq, 1)
		defer all.use(seq, -1)
		select {
		case l.turn <- struct{}{}:
			defer func() { <-l.turn }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return fn()
}

func (all *locks) use(seq uint64, n int) *lock {
	all.mu.Lock()
	defer all.mu.Unlock()
	l := all.held[seq]
	if l == nil {
		l = (&lock{turn: make(chan struct{}, 1)})
		if all.held == nil {
			all.held = map[uint64]*lock{}
		}
		all.held[seq] = l
	}
	l.users += n
	if l.users == 0 {
		delete(all.held, seq)
	}
	return l
}
