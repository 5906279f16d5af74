package homes

import (
	"context"
	"slices"
	"sync"
)

// groupMutex lets callers of one kind work at the same time, but never callers of different kinds. The kinds take turns. A
// plain lock would allow only one call per write of the store. The zero value is ready for use.
type groupMutex[K comparable] struct {
	mu     sync.Mutex
	groups []*mutexGroup[K] // The first one has its turn.
}

type mutexGroup[K comparable] struct {
	kind    K
	callers int
	open    chan struct{}
}

// do calls fn when it is the turn of its kind.
func (t *groupMutex[K]) do(ctx context.Context, kind K, fn func() error) error {
	g := t.join(kind)
	defer t.leave(g)
	select {
	case <-g.open:
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *groupMutex[K]) join(kind K) *mutexGroup[K] {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, g := range t.groups {
		// A turn that others are waiting for takes no more callers, or it might never end.
		if g.kind == kind && (i > 0 || len(t.groups) == 1) {
			g.callers++
			return g
		}
	}
	g := &mutexGroup[K]{kind, 1, make(chan struct{})}
	if t.groups = append(t.groups, g); len(t.groups) == 1 {
		close(g.open)
	}
	return g
}

func (t *groupMutex[K]) leave(g *mutexGroup[K]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if g.callers--; g.callers > 0 {
		return
	}
	i := slices.Index(t.groups, g)
	if t.groups = slices.Delete(t.groups, i, i+1); i == 0 && len(t.groups) > 0 {
		close(t.groups[0].open)
	}
}
