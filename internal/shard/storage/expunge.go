package storage

import (
	"cmp"
	"context"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A member remembers only in memory for whom it has expunged its files. After a restart it does so again, which is quick.

const (
	// maxTickets bounds the tickets that a member remembers.
	maxTickets = 10_000
	// expungeRetry is the pause after a failure, and bucketPause that between two looks at the buckets that are moving.
	expungeRetry, bucketPause = time.Second, 250 * time.Millisecond
)

// expunges numbers the runs of engine.Expunger.
type expunges struct {
	wanted chan struct{}

	mu sync.Mutex
	// needs has the first run that began after a ticket came.
	needs        map[uint64]uint64
	begun, done  uint64
	copy         string // engine.Status.Copy when the tickets came
	status       string
	needsEntries bool
}

// Expunge starts to remove from this member's files all that was deleted before a ticket first came, and says how far that is.
func (s *Storage) Expunge(ticket uint64) *v1.ExpungeResponse {
	x := &s.expunges
	copied := s.eng.Status().Copy
	x.mu.Lock()
	defer x.mu.Unlock()
	// Files that have come from another member may have anything.
	if x.needs == nil || len(x.needs) >= maxTickets || copied != x.copy {
		x.needs = map[uint64]uint64{}
		x.copy = copied
	}
	if x.needs[ticket] == 0 {
		x.needs[ticket] = x.begun + 1
		select {
		case x.wanted <- struct{}{}:
		default:
		}
	}
	if x.done >= x.needs[ticket] {
		return &v1.ExpungeResponse{Done: true}
	}
	return &v1.ExpungeResponse{Status: cmp.Or(x.status, "starting"), NeedsEntries: x.needsEntries}
}

// PadLog logs the commands for which engine.AwaitEntries waits. It is for the master.
func (s *Storage) PadLog(ctx context.Context) error {
	for range engine.PaddingCommands - 1 {
		s.submit(engine.Command{Function: fnNothing}, func([]byte, error) {}) // A member that lacks some asks again.
	}
	_, err := s.system(ctx, fnNothing, nil)
	return err
}

func (x *expunges) report(status string, needsEntries bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.status = status
	x.needsEntries = needsEntries
}

// runExpunges makes a run whenever a ticket has come since the last one began.
func (s *Storage) runExpunges(ctx context.Context) {
	x := &s.expunges
	for {
		select {
		case <-ctx.Done():
			return
		case <-x.wanted:
		}
		x.mu.Lock()
		x.begun++
		run := x.begun
		x.mu.Unlock()
		began := time.Now()
		err := s.expunge(ctx)
		if err != nil {
			x.report("held up: "+err.Error(), false)
			pace.Sleep(ctx, expungeRetry)
		} else {
			s.opts.Logger.Info("removed all deleted rows from this member's files", "replica_set", s.opts.ReplicaSet, "took", time.Since(began))
		}
		x.mu.Lock()
		if err == nil {
			x.done = run
			x.status = ""
		} else {
			x.needs = nil // The next request starts another run.
		}
		x.mu.Unlock()
	}
}

func (s *Storage) expunge(ctx context.Context) error {
	x := &s.expunges
	// After this pause, the barrier covers all that was acknowledged when the ticket came.
	x.report("catching up with the log", false)
	pace.Sleep(ctx, engine.ReadLease)
	if err := s.eng.LeaseBarrier(ctx); err != nil {
		return err
	}
	// The rows of these buckets are copies, which may be from before the deletions.
	x.report("waiting for buckets that are moving", false)
	for b, row := range s.table.special() {
		for isCopy(row.State) && isCopy(s.table.load(b).state()) {
			if !pace.Sleep(ctx, bucketPause) {
				return ctx.Err()
			}
		}
	}
	return s.eng.Expunge(ctx, func(step engine.ExpungeStep) { x.report(step.String(), step == engine.AwaitEntries) })
}

func isCopy(s shard.State) bool { return s == shard.Receiving || s == shard.Sent || s == shard.Garbage }
