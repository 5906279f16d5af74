package homes

import (
	"context"
	"slices"
	"sync"
)

// GroupMutex lets callers of one kind work at the same time, but never callers of different kinds. The kinds take turns. A
// plain lock would allow only one call per write of the store. The zero value is ready for use.
type GroupMutex[K comparable] struct {
	mu     sync.Mutex
	groups []*Turn[K] // The first one has its turn.
}

// Turn is the callers of one kind that work at the same time.
type Turn[K comparable] struct {
	kind    K
	callers int
	open    chan struct{}
}

// Do calls fn when it is the turn of its kind.
func (t *GroupMutex[K]) Do(ctx context.Context, kind K, fn func() error) error {
	g := t.Join(kind)
	defer t.Leave(g)
	select {
	case <-g.open:
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Kinds returns the kind that has its turn, and those that wait.
func (t *GroupMutex[K]) Kinds() (kinds []K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, g := range t.groups {
		kinds = append(kinds, g.kind)
	}
	return kinds
}

// Join enters a turn without waiting for it.
func (t *GroupMutex[K]) Join(kind K) *Turn[K] {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, g := range t.groups {
		// A turn that others are waiting for takes no more callers, or it might never end.
		if g.kind == kind && (i > 0 || len(t.groups) == 1) {
			g.callers++
			return g
		}
	}
	g := &Turn[K]{kind, 1, make(chan struct{})}
	if t.groups = append(t.groups, g); len(t.groups) == 1 {
		close(g.open)
	}
	return g
}

// Leave undoes Join.
func (t *GroupMutex[K]) Leave(g *Turn[K]) {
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
