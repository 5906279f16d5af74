package pebblerows

import (
	"context"
	"sync"
	"sync/atomic"
)

// UseCount counts the users of something. Its owner can close it and wait until the last one has
// left. Entering and leaving take one atomic addition each.
type UseCount struct {
	n    atomic.Int64
	shut atomic.Bool
	once sync.Once
	idle chan struct{}
}

func (g *UseCount) init() { g.once.Do(func() { g.idle = make(chan struct{}, 1) }) }

// Enter reports whether the caller may use it. If not, it must not call Leave.
func (g *UseCount) Enter() bool {
	// Count first, then check. The other way round, close and wait could come in between and miss
	// this user.
	g.n.Add(1)
	if g.shut.Load() {
		g.Leave()
		return false
	}
	return true
}

// Leave ends a use.
func (g *UseCount) Leave() {
	if g.n.Add(-1) == 0 && g.shut.Load() {
		g.init()
		select {
		case g.idle <- struct{}{}:
		default:
		}
	}
}

// Close turns further users away.
func (g *UseCount) Close() { g.shut.Store(true) }

// Wait waits until the last user has left. Close must be called first.
func (g *UseCount) Wait(ctx context.Context) error {
	g.init()
	// A token may be from an enter that was turned away, so only the count decides.
	for g.n.Load() > 0 {
		select {
		case <-g.idle:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
