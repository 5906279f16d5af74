package raftengine

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

const (
	// renewAfter is the age from which a read renews the lease in the background.
	renewAfter = engine.ReadLease / 4
	// appliedPause is how often a renewal checks what is applied. It polls so that applying need not wake anyone.
	appliedPause = 2 * time.Millisecond
)

// readLease says that this member has applied every command that was acknowledged before a time on its own
// clock. That stays true whatever happens next, so the lease is never revoked, and neither writes nor
// elections wait for it.
type readLease struct {
	from     time.Time
	renewing atomic.Bool
}

// age takes the larger of two readings, because the monotonic clock stands still while the machine is
// suspended, and the system clock can be set back.
func (l *readLease) age(now time.Time) time.Duration {
	return max(now.Sub(l.from), now.Round(0).Sub(l.from).Abs())
}

func (e *Engine) LeaseBarrier(ctx context.Context) error {
	if err := e.mayRead(ctx); err != nil {
		return err
	}
	if l := e.readLease.Load(); l != nil {
		if age := l.age(e.opts.Now()); age < engine.ReadLease {
			// Renewing early spares steady readers the round trip. Each lease gets one such attempt, so that a master that
			// is down is not asked again by every read.
			if age >= renewAfter && l.renewing.CompareAndSwap(false, true) {
				e.nextRound(&e.renewal, (*Engine).renewLease)
			}
			return nil
		}
	}
	// This renewal begins after the call, so it is recent enough however long it takes.
	return e.awaitRound(ctx, &e.renewal, (*Engine).renewLease)
}

func (e *Engine) renewLease() error {
	// The time is taken before the question, so a delay or a pause anywhere can only shorten the lease.
	l := &readLease{from: e.opts.Now()}
	index, err := e.askReadIndex()
	if err == nil {
		err = e.awaitApplied(index)
	}
	if err != nil {
		return &shard.Error{Code: shard.OutOfSync, Reason: fmt.Sprintf("cannot renew the read lease: %v", err)}
	}
	e.readLease.Store(l)
	return nil
}

// askReadIndex calls ReadIndex on the master.
func (e *Engine) askReadIndex() (uint64, error) {
	if e.ail.part != partAll {
		return 0, errors.New("this member's rows are damaged")
	}
	_, master := e.raft.LeaderWithID()
	if string(master) == e.Identity() {
		return e.ReadIndex(context.Background()) // confirm has a timeout of its own
	}
	for _, s := range e.servers() {
		if s.ID == master {
			return e.opts.Transport.ReadIndex(s)
		}
	}
	return 0, errors.New("no master is known")
}

func (e *Engine) ReadIndex(ctx context.Context) (uint64, error) {
	if e.raftUp.Load() == nil {
		return 0, errStarting
	}
	if err := e.ReadBarrier(ctx); err != nil {
		return 0, err
	}
	// A command is acknowledged only after it is applied, so readers need not wait for the commit index.
	return e.fsm.applied.Load(), nil
}

// awaitApplied waits until an entry is applied here. It gives up when the lease would be too old to use.
func (e *Engine) awaitApplied(index uint64) error {
	timeout := time.After(engine.ReadLease)
	for e.fsm.applied.Load() < index {
		select {
		case <-time.After(appliedPause):
		case <-timeout:
			return fmt.Errorf("this member is at log entry %d of %d", e.fsm.applied.Load(), index)
		case <-e.stop:
			return errClosed()
		}
	}
	return nil
}
