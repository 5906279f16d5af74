package awaits

import (
	"cmp"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// relayTimeout is how long an await lets a task from an outbox be missing.
const relayTimeout = time.Minute

// mayArrive reports whether the waiter's trouble may only mean that no relay has added its task yet.
func (w *Waiter) mayArrive() bool {
	why := reason.Of(w.status.Trouble)
	if (why != reason.TaskNotFound && why != reason.QueueNotFound) || !outboxid.Is(w.Ref.ID) {
		return false
	}
	e := reason.From(w.status.Trouble)
	if e.Meta()["outbox"] == "" {
		w.status.Trouble = reason.New(e.Code(), why, e.Meta(), `%s; if its transaction has committed, see "switchyard outbox status"`, e.Message())
	}
	w.missed = cmp.Or(w.missed, time.Now())
	return time.Since(w.missed) < relayTimeout
}

// askLater gives such waiters a new poll, after a pause that grows with their wait. Called with mu held.
func (a *Table) askLater(key awaitKey, waiters []*Waiter) {
	if len(waiters) == 0 {
		return
	}
	newest := slices.MaxFunc(waiters, func(a, b *Waiter) int { return a.missed.Compare(b.missed) })
	pause := min(10*time.Millisecond+time.Since(newest.missed)/4, time.Second)
	a.client.Flights.Add(1)
	go func() {
		defer a.client.Flights.Done()
		pace.Sleep(a.client.Ctx, pause)
		a.mu.Lock()
		defer a.mu.Unlock()
		pool := a.pool(key)
		pool.pending = append(pool.pending, waiters...)
		a.tend(pool)
	}()
}
