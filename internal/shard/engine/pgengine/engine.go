package pgengine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// Engine is a member of a replica set in PostgreSQL.
type Engine struct {
	opts        Options
	db          *pgdb.DB
	self        engine.Member
	bucketCount uint32
	began       time.Time
	metrics     *metrics
	warnings    *slog.Logger // for those that can come often

	// life ends when the engine is closed or has failed.
	life context.Context
	stop context.CancelFunc
	// wake makes follow look at the journal at once, and tell makes compare begin a round.
	wake, tell       chan struct{}
	following, terms sync.WaitGroup
	// applied counts the commands that the machine knows. Like the machine, it belongs to the term if one is running, and
	// otherwise to follow.
	applied int64

	// compared is the last round, or nil.
	compared atomic.Pointer[round]
	// slowness is how often persist has doubled its limit.
	slowness atomic.Int32

	// latest is the latest term, and master the latest that has begun to serve.
	latest, master atomic.Pointer[term]
	failed         atomic.Pointer[shard.Error]
	closing        atomic.Bool
	closed         sync.Once

	mu      sync.Mutex
	known   known
	changed chan struct{} // is closed and replaced when known or master changes
}

var _ engine.Engine = (*Engine)(nil)

var (
	errClosed = &shard.Error{Code: shard.StoreClosed}
	errNoRows = &shard.Error{Code: shard.OutOfSync, Reason: "only the master reads the rows of a replica set in PostgreSQL"}
)

// serving returns the term of this member if it is the master, or nil.
func (e *Engine) serving() *term {
	if t := e.master.Load(); t != nil && t.ctx.Err() == nil {
		return t
	}
	return nil
}

// refusal returns why this member does not serve: otherwise, unless it has failed or is closed.
func (e *Engine) refusal(otherwise error) error {
	if f := e.failed.Load(); f != nil {
		return f
	}
	if e.closing.Load() {
		return errClosed
	}
	return otherwise
}

func (e *Engine) notMaster() error {
	return e.refusal(&shard.Error{Code: shard.NonMaster, Master: e.leadership().Master})
}

// fail ends the engine. Only the first error counts.
func (e *Engine) fail(err error) {
	if e.failed.CompareAndSwap(nil, &shard.Error{Code: shard.StoreFailed, Err: err}) {
		e.opts.Logger.Error("the store has failed and is rejecting all calls", "error", err)
		e.stop()
		e.update(func(*known) {})
	}
}

func (e *Engine) Propose(cmd engine.Command, done func([]byte, error)) {
	err := cmd.Check(maxArgs)
	if err == nil {
		err = e.submit(proposal{cmd: cmd, done: done})
	}
	if err != nil {
		// Not within Propose, because its caller may hold a lock that done takes.
		go done(nil, err)
	}
}

func (e *Engine) submit(p proposal) error {
	if t := e.serving(); t != nil {
		return t.queue.add(p)
	}
	return e.notMaster()
}

// ReadBarrier waits for the next commit. Merely reading the journal would not do, because a primary that has been replaced can
// still answer.
func (e *Engine) ReadBarrier(ctx context.Context) error {
	done := make(chan error, 1)
	if err := e.submit(proposal{done: func(_ []byte, err error) { done <- err }}); err != nil {
		return err
	}
	select {
	case err := <-done:
		if errors.Is(err, shard.OutcomeUnknown) {
			return e.notMaster()
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (e *Engine) LeaseBarrier(ctx context.Context) error {
	if t := e.serving(); t != nil && e.uptime()-time.Duration(t.ledAt.Load()) < engine.ReadLease {
		return nil
	}
	if err := e.ReadBarrier(ctx); !errors.Is(err, shard.NonMaster) {
		return err
	}
	return errNoRows
}

// uptime is a clock that fits into an atomic integer.
func (e *Engine) uptime() time.Duration { return time.Since(e.began) }

func (e *Engine) CaughtUp() error {
	if e.serving() == nil {
		return e.refusal(errNoRows)
	}
	return nil
}

func (e *Engine) View(ctx context.Context, fn func(engine.Reader) error) error {
	return e.view(ctx, true, fn)
}

func (e *Engine) LongView(ctx context.Context, fn func(engine.Reader) error) error {
	return e.view(ctx, false, fn)
}

func (e *Engine) view(ctx context.Context, brief bool, fn func(engine.Reader) error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	r, release, err := e.serving().snapshot(brief)
	if err != nil {
		return e.refusal(err)
	}
	// An error of the engine comes first: fn may have ignored a read that failed, and its result would be wrong.
	defer func() { err = cmp.Or(release(), err) }()
	return fn(r)
}

func (e *Engine) Size(from, to []byte) (int64, error) {
	t := e.serving()
	if t == nil || !t.views.Enter() {
		return 0, e.refusal(errNoRows)
	}
	defer t.views.Leave()
	n, err := t.rows.EstimateDiskUsage(from, to)
	return int64(n), err
}

func (e *Engine) MakeTable(rows iter.Seq2[[]byte, []byte]) ([]byte, error) {
	return pebblerows.MakeTable(rows)
}

func (e *Engine) BucketCount() uint32 { return e.bucketCount }

// NoRoom is never true, because PostgreSQL does not tell how full its disk is.
func (e *Engine) NoRoom() bool { return false }

// Shortage is 0 for the same reason.
func (e *Engine) Shortage() uint64 { return 0 }

// SetMinFreeBytes does nothing, because the engine uses no disk.
func (e *Engine) SetMinFreeBytes(uint64) {}

func (e *Engine) Close(ctx context.Context) (err error) {
	e.closed.Do(func() {
		e.closing.Store(true)
		e.update(func(*known) {})
		// Whatever fails from here on only makes the next master wait, or start more slowly.
		if t := e.serving(); t != nil {
			if err = t.queue.drain(ctx, errClosed); err == nil {
				t.leave(ctx, "")
			}
		}
		e.stop()
		e.following.Wait()
		// This node may be the only one that knows of its last commits.
		if e.compared.Load() != nil {
			e.exchange(ctx, nil)
		}
		leaving, cancel := context.WithTimeout(ctx, e.opts.Silence)
		defer cancel()
		_ = e.db.Leave(leaving, e.self.Identity)
		released := make(chan struct{})
		go func() {
			defer close(released)
			e.terms.Wait()
			e.db.Close()
		}()
		select {
		case <-released:
		case <-ctx.Done():
			err = fmt.Errorf("PostgreSQL does not answer, or views of the store are still open: %w", ctx.Err())
		}
	})
	return err
}
