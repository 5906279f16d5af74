package storage

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// markEvery is the resolution of replication lag.
	markEvery = 250 * time.Millisecond
	// maxMarks limits the length of the history.
	maxMarks = 128
)

// observe starts the background work that only watches.
func (s *Storage) observe(ctx context.Context) {
	for _, fn := range s.opts.Registry.listeners {
		s.observers.Go(func() { s.announce(ctx, fn) })
	}
	if s.opts.Link == nil {
		return // a node outside a cluster has no replicas
	}
	if link, ok := s.opts.Link.(MemberLink); ok && len(s.Functions()) > 0 {
		// checkPeers lets everything through until there is a verdict, so the first one precedes any call.
		s.judgeFunctions(nil)
		s.observers.Go(func() { s.watchFunctions(ctx, link) })
	}
	s.observers.Go(func() {
		for pace.Sleep(ctx, cadence.Until(markEvery)) {
			s.history.add(s.eng.Status().Applied, time.Now())
		}
	})
}

// announce calls fn with every bucket that is here, and again whenever its state changes. It compares states
// instead of queueing changes, so a slow listener skips some, and costs neither memory nor the time of commands.
func (s *Storage) announce(ctx context.Context, fn func(shard.BucketID, shard.State)) {
	told := map[shard.BucketID]shard.Row{}
	for {
		// The channel is taken before the pass, so a change to a bucket that was already visited causes another.
		changed := s.table.change()
		for b := shard.BucketID(1); s.table.has(b) && ctx.Err() == nil; b++ {
			// The number of the transfer reveals a bucket that has left and returned.
			if row, was := s.table.row(b), told[b]; row.State != was.State || row.Transfer != was.Transfer {
				told[b] = row
				fn(b, row.State)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// history records when this member had applied which command. With the master's history, the position of a
// replica translates into a time without comparing the clocks of two machines.
type history struct {
	mu    sync.Mutex
	marks []appliedMark
}

type appliedMark struct {
	applied uint64
	at      time.Time
}

func (h *history) add(applied uint64, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// Lag counts from when a position was first reached, so an idle member keeps its earlier mark.
	if n := len(h.marks); n > 0 && h.marks[n-1].applied == applied {
		return
	}
	if h.marks = append(h.marks, appliedMark{applied, now}); len(h.marks) <= maxMarks {
		return
	}
	// Dropping the mark that leaves the smallest gap for its age keeps the relative error even.
	drop, least := 1, math.Inf(1)
	for i := 1; i < maxMarks; i++ {
		before := h.marks[i-1].at
		if gap := float64(h.marks[i+1].at.Sub(before)) / float64(now.Sub(before)); gap < least {
			drop, least = i, gap
		}
	}
	h.marks = slices.Delete(h.marks, drop, drop+1)
}

// History returns how far this member was at some moments of the past, oldest first.
func (s *Storage) History() []*v1.AppliedMark {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	out := make([]*v1.AppliedMark, len(s.history.marks))
	for i, m := range s.history.marks {
		out[i] = &v1.AppliedMark{Applied: m.applied, Age: durationpb.New(time.Since(m.at))}
	}
	return out
}
