package backup

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

var errWaiting error = reason.New(codes.Unavailable, reason.NotReady, nil,
	"the node waits for a restore, because restore.wait is set; run \"switchyard restore\", or begin without data: switchyard restore --abort")

var errUnread error = reason.New(codes.Unavailable, reason.NotReady, nil,
	"the node cannot read the store yet, so it does not know whether it waits for a restore (restore.wait is set); if this lasts, run: switchyard shard info")

// Wait keeps the node closed until a restore has ended, or the store turns out to have rows.
func (s *Service) Wait() {
	s.empty.Store(true)
	s.following.Go(func() {
		wasEmpty := false
		for pause := pace.Doubling(readEveryRestoring, 2*readEvery); s.waiting(); {
			wasEmpty = wasEmpty || s.seenEmpty.Load()
			if s.hasRows(s.alive) {
				// They may be the first ones of a restore, whose API keys come last. In a store that was empty, that is likely
				// enough to wait for the answer.
				ctx, cancel := context.WithTimeout(s.alive, readEvery)
				_, err := s.refresh(ctx, router.CallMR)
				cancel()
				s.empty.Store(err != nil && wasEmpty)
			}
			if s.waiting() && !pause.Sleep(s.alive) {
				return
			}
		}
	})
}

// AwaitsRestore reports whether the node has found the store empty, and waits for a restore to begin.
func (s *Service) AwaitsRestore() bool { return s.waiting() && s.seenEmpty.Load() }

// waiting is also true while the node cannot tell yet.
func (s *Service) waiting() bool {
	st := s.known.Load()
	return s.empty.Load() && (st == nil || st.restore.GetAttempt() == 0)
}

// hasRows asks each replica set by itself, so that one that is down does not keep the node from serving the others.
func (s *Service) hasRows(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callTime/6)
	defer cancel()
	bySet := map[string][]shard.BucketID{}
	for b := range shard.BucketID(s.o.Router.BucketCount()) {
		set, _ := s.o.Router.Route(b + 1) // Buckets without a known route form a group of their own.
		bySet[set] = append(bySet[set], b+1)
	}
	var found, failed atomic.Bool
	var calls sync.WaitGroup
	for _, buckets := range bySet {
		calls.Go(func() {
			used, err := s.o.Router.MapCallRO(ctx, buckets, fnUsed, nil)
			failed.CompareAndSwap(false, err != nil)
			for _, spaces := range used {
				if len(spaces) > 0 {
					found.Store(true)
					cancel()
				}
			}
		})
	}
	calls.Wait()
	s.seenEmpty.Store(!found.Load() && !failed.Load() && s.known.Load() != nil)
	return found.Load()
}
