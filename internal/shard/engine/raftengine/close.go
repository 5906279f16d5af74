package raftengine

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

func errClosed() error { return &shard.Error{Code: shard.StoreClosed} }

// Close implements engine.Engine. The rows are flushed, so that the next start has nothing to
// replay. When ctx ends, the remaining commands are answered with STORE_CLOSED and the flush is
// skipped. So with a context that has already ended, Close stops quickly and leaves the replay to
// the next start. Either way everything is released, unless the disk or a view hangs for closeGrace
// longer. Later calls return the result of the first.
func (e *Engine) Close(ctx context.Context) error {
	e.closed.Do(func() { e.closeE = e.shutdown(ctx) })
	return e.closeE
}

// closeGrace is how much longer than its context Close waits for what cannot be interrupted.
const closeGrace = 5 * time.Second

func (e *Engine) shutdown(ctx context.Context) error {
	// A member that has failed may still be asking the master about its data, over connections that
	// are closed below.
	if e.failure() != nil {
		e.awaitDecision()
	}
	// First no new commands, then the end of those in flight. Only then is there nothing left that
	// a change of master could leave undecided.
	idle := e.queue.close(errClosed())
	select {
	case <-idle:
	case <-ctx.Done():
	}
	e.leaveOffice(ctx)
	e.closing.Store(true)
	rows := e.rows.Load()
	rows.views.Close()
	// hard outlives ctx by closeGrace. Up to ctx, Close is patient with commands; up to hard, with
	// what holds the files open. Releasing them earlier would pull the store away from under a
	// reader.
	hard, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		select {
		case <-hard.Done():
		case <-time.After(e.opts.closeGrace):
			cancel()
		}
	})()
	// Raft stops before the rows close, because it applies entries to them until then.
	if err := e.stopRaft(hard); err != nil {
		// Raft is still running and may be reading the arguments of the proposals that it has.
		// Those stay unanswered.
		e.queue.abort(errClosed(), false)
		return err
	}
	e.queue.abort(errClosed(), true)
	// Until it stopped, Raft could still install a snapshot with other rows.
	if now := e.rows.Load(); now != rows {
		rows = now
		rows.views.Close()
	}
	if err := rows.views.Wait(hard); err != nil {
		return fmt.Errorf("views of the store are still open: %w", err)
	}
	if err := e.waitOld(hard); err != nil {
		return err
	}
	var flushErr error
	if ctx.Err() == nil && e.failure() == nil {
		var ended bool
		if ended, flushErr = e.flushAtClose(hard, rows.db); !ended {
			return flushErr
		}
	}
	return errors.Join(flushErr, e.release())
}

// flushAtClose writes the rows that are in memory to tables. Pebble repeats a flush that fails and
// would never return, so the first error ends the wait: the log has everything, and the next start
// goes on from there. ended is false if the disk has returned neither success nor an error.
func (e *Engine) flushAtClose(ctx context.Context, db *pebble.DB) (ended bool, err error) {
	// Pebble retries a failed flush forever, so a blocking one would keep the node from stopping on a bad disk.
	flushed, err := db.AsyncFlush()
	if err != nil {
		return true, fmt.Errorf("flushing rows: %w", err)
	}
	select {
	case <-flushed:
		return true, nil
	case err := <-e.unsaved:
		if errors.Is(err, syscall.ENOSPC) {
			return true, nil // the operator knows about a full disk, and stopping on one is not a failure
		}
		return true, fmt.Errorf("the rows in %s are no longer writable; they will be rebuilt from the latest snapshot and the log on restart: %w", e.fs.PathJoin(e.dir, e.meta.Load().rowsName()), err)
	case <-ctx.Done():
		return false, fmt.Errorf("the disk is stalled: timed out flushing rows: %w", ctx.Err())
	}
}

// stopRaft stops Raft and waits for its goroutines. A stalled disk can hold them up, so ctx bounds
// the wait.
func (e *Engine) stopRaft(ctx context.Context) error {
	stopped := make(chan struct{})
	go func() {
		e.lead.waitWalk(ctx)
		_ = e.shutdownRaft().Error()
		// After Raft, because applying an entry can start another goroutine that background counts;
		// see agreed.
		e.stopBackground()
		close(stopped)
	}()
	select {
	case <-stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("the store did not stop in time: %w", ctx.Err())
	}
}

// leaveOffice hands mastership over before a stop. Otherwise the others would have no master until
// they miss this one's heartbeats.
func (e *Engine) leaveOffice(ctx context.Context) {
	if e.opts.Transport == nil || ctx.Err() != nil || e.failure() != nil || e.alone() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverAtClose)
	defer cancel()
	// The right to change members is never given back, so that no change begins while the engine
	// stops.
	done, err := e.change(ctx)
	if err != nil {
		return
	}
	_ = done
	if m := e.lead.master.Load(); m != nil {
		if err := e.handOver(ctx, m, "", false); err != nil {
			e.opts.Logger.Warn("could not hand over mastership before stopping; the other members will elect a master", "error", err)
		}
	}
}

// handOverAtClose is how long Close tries to hand mastership over.
const handOverAtClose = 3 * time.Second

// stopBackground ends the engine's own goroutines and waits for them.
func (e *Engine) stopBackground() {
	e.closing.Store(true)
	// nextRound starts a goroutine under this lock, and only if the engine is not closing. So
	// once the lock is free, Wait misses none.
	e.roundsMu.Lock()
	close(e.stop)
	e.roundsMu.Unlock()
	e.background.Wait()
}

// shutdownRaft stops Raft; the future waits for its end.
func (e *Engine) shutdownRaft() raft.Future {
	e.raftOnce.Do(func() {
		r := e.raftUp.Load()
		if e.lead.observer != nil {
			r.DeregisterObserver(e.lead.observer)
		}
		e.raftDown = r.Shutdown()
		// Raft waits for its calls to other members. Closing the transport ends them.
		if e.opts.Transport != nil {
			_ = e.opts.Transport.Close()
		}
	})
	return e.raftDown
}

// release closes what was opened. It also cleans up after an Open that failed half-way, so any part
// may be missing.
func (e *Engine) release() error {
	var errs []error
	if e.raft != nil && !isClosed(e.stop) {
		_ = e.shutdownRaft().Error()
		e.stopBackground()
	}
	if e.fsm != nil {
		errs = append(errs, e.fsm.tx.Batch.Close())
	}
	if e.log != nil {
		errs = append(errs, e.log.Close())
	}
	if e.note != nil {
		errs = append(errs, e.note.Close())
	}
	if rows := e.rows.Load(); rows != nil {
		errs = append(errs, rows.db.Close())
	}
	// Last, because the next process may start the moment that the lock is free.
	if e.unlock != nil {
		errs = append(errs, e.unlock())
	}
	return errors.Join(errs...)
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
