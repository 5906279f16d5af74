package switchyardtest

import (
	"slices"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// stuckAfter is how long a handler may keep a batch waiting. It may be waiting for that batch, as behind a lock in middleware.
const stuckAfter = 5 * time.Second

// round is one queue's chance to run a task. If that task waits in a batch handler, more follow until the batch is full.
type round struct {
	server *Server
	t      testing.TB
	runs   Runs
	// kinds are those that the handler takes; nil for all.
	kinds   []string
	filling [][]member
}

// gatherKey is the key by which a BatchHandler finds the function that forms its batches; see internal/client/worker/batch.go.
type gatherKey = struct{ SwitchyardtestGather struct{} }

// member is a turn whose task waits in a batch handler until called is closed.
type member struct {
	// handler is the same for members that can share a call, which takes the items of at most size of them.
	handler, item any
	size          int
	call          func(items []any)
	turn          *turn
	called        chan struct{}
}

// runRound starts at most limit tasks of a queue, and returns when all have ended.
func (s *Server) runRound(t testing.TB, queue string, handler switchyard.Handler, limit int, restart bool) *round {
	t.Helper()
	r := &round{server: s, t: t}
	for more := true; more; limit-- {
		more = r.follow(s.startTurn(t, queue, handler, restart)) && len(r.filling) > 0 && limit > 1
	}
	for len(r.filling) > 0 {
		r.call(0)
	}
	return r
}

// follow waits until a turn is over or has joined a batch, and reports whether it has got a task.
func (r *round) follow(turn *turn) bool {
	r.t.Helper()
	for {
		select {
		case m := <-turn.joins:
			i := slices.IndexFunc(r.filling, func(batch []member) bool { return batch[0].handler == m.handler })
			if i < 0 {
				i, r.filling = len(r.filling), append(r.filling, nil)
			}
			if r.filling[i] = append(r.filling[i], m); len(r.filling[i]) == m.size {
				r.call(i)
			}
			return true
		case err := <-turn.ended:
			must(r.t, err, "work on queue "+show(turn.queue))
			run, ok := r.server.runOf(r.t, turn)
			if r.kinds = turn.kinds; ok {
				r.runs = append(r.runs, run)
			}
			return ok
		case <-time.After(stuckAfter):
			if len(r.filling) > 0 {
				r.call(0)
			}
		}
	}
}

// call runs a batch, and lets its turns go on one after the other.
func (r *round) call(i int) {
	r.t.Helper()
	batch := r.filling[i]
	r.filling = slices.Delete(r.filling, i, i+1)
	var items []any
	for _, m := range batch {
		items = append(items, m.item)
	}
	batch[0].call(items)
	for _, m := range batch {
		close(m.called)
		r.follow(m.turn)
	}
}
