package storage

import (
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// writeGate holds back commands for the moment that a cut takes. A command may slip past a gate that is closing, so it only
// makes a cut likely to succeed; see cuts.changes.
type writeGate struct {
	closed atomic.Bool

	mu      sync.Mutex
	holders int
	waiting []proposal
}

type proposal struct {
	cmd  engine.Command
	done func([]byte, error)
}

// submit is engine.Engine.Propose behind the gate.
func (s *Storage) submit(cmd engine.Command, done func([]byte, error)) {
	if g := &s.cuts.gate; !g.closed.Load() || !g.keep(proposal{cmd, done}) {
		s.eng.Propose(cmd, done)
	}
}

func (g *writeGate) keep(p proposal) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.holders > 0 {
		g.waiting = append(g.waiting, p)
	}
	return g.holders > 0
}

// hold closes the gate until open is called, which may happen more than once.
func (g *writeGate) hold(eng engine.Engine) (open func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holders++
	g.closed.Store(true)
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.holders--; g.holders > 0 {
			return
		}
		// Until the flag is cleared, later commands wait for the lock, and so cannot overtake these.
		for _, p := range g.waiting {
			eng.Propose(p.cmd, p.done)
		}
		g.waiting = nil
		g.closed.Store(false)
	})
}
