package pgengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// upkeepTimeoutFactor is how many times Options.Silence upkeep may take that nothing waits for.
	upkeepTimeoutFactor = 15
	// maxSlowness is how often the time for a statement on files can be doubled.
	maxSlowness = 3
)

// persist repeats a statement on files until it succeeds, is refused for good, or the term or ctx ends. After Options.Stuck it
// ends the term: commits have their own connections, and would keep the others from taking over.
func (t *term) persist(ctx context.Context, statement func(context.Context) error) (err error) {
	if t.ctx.Err() != nil {
		return context.Cause(t.ctx)
	}
	e := t.e
	began := time.Now()
	slowness := e.slowness.Load()
	limited, cancel := context.WithTimeout(ctx, e.opts.Stuck<<slowness)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	defer t.work.end(&began)
	for pause := pace.Doubling(e.opts.beat()/20, e.opts.beat()); (time.Since(began) < e.opts.Stuck/2 && limited.Err() == nil) || err == nil; pause.Sleep(limited) {
		t.work.note(&began, err)
		if err = statement(limited); err == nil || ctx.Err() != nil || t.ctx.Err() != nil || errors.Is(err, pgdb.ErrFenced) || errors.Is(err, pgdb.ErrMissing) {
			return err
		}
		e.metrics.errors.Inc()
		e.warnings.Warn("a statement has failed; retrying", "error", e.db.Explain(err))
	}
	if ctx.Err() != nil {
		return err
	}
	// The statement may only be slow, and no term would ever get past it.
	if errors.Is(limited.Err(), context.DeadlineExceeded) {
		e.slowness.Store(min(slowness+1, maxSlowness))
	}
	err = fmt.Errorf("it has resigned as the master, because it could not work on the rows for %v: %w", time.Since(began).Round(time.Second), e.db.Explain(err))
	t.fault(err)
	return err
}

// work has the statements that persist is running, by their beginning, with their last errors.
type work struct {
	mu      sync.Mutex
	running map[*time.Time]error
}

func (w *work) note(began *time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running[began] = err
}

func (w *work) end(began *time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, began)
}

// stuck returns the error of a statement that has been running for this long, or nil.
func (w *work) stuck(after time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for began, err := range w.running {
		if time.Since(*began) >= after {
			return cmp.Or(err, context.DeadlineExceeded)
		}
	}
	return nil
}
