package background

import (
	"context"
	"iter"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Each calls fn for all elements, FanOut at a time, and returns the first error. A panic counts as an error.
func Each[K, V any](n *Node, all iter.Seq2[K, V], fn func(K, V) error) error {
	var g errgroup.Group
	g.SetLimit(FanOut)
	for k, v := range all {
		g.Go(func() (err error) {
			defer n.Catch(&err)
			return fn(k, v)
		})
	}
	return g.Wait()
}

// Siblings yields the partitions of id's queue with the numbers in [from, to).
func Siblings(id routing.Partition, from, to int32) iter.Seq2[int32, routing.Partition] {
	return func(yield func(int32, routing.Partition) bool) {
		for n := from; n < to && yield(n, id.Sibling(n)); n++ {
		}
	}
}

// Lock is a mutex that a caller can stop waiting for. The zero value is unlocked.
type Lock struct {
	once sync.Once
	held chan struct{}
}

// Do runs fn while it holds the lock.
func (l *Lock) Do(ctx context.Context, fn func() error) error {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	return withSemaphore(ctx, l.held, fn)
}

func withSemaphore(ctx context.Context, sem chan struct{}, fn func() error) error {
	select {
	case sem <- struct{}{}:
		defer func() { <-sem }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}
