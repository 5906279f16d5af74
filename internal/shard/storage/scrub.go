package storage

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// VerifyFiles verifies a part of this member's files; see engine.Verifier.
func (s *Storage) VerifyFiles(ctx context.Context, from, rate uint64) (engine.Verified, error) {
	return s.eng.VerifyFiles(ctx, from, rate)
}

// runScrub verifies this member's files as often and as fast as rows are compared. The engine reports
// and repairs what it finds.
func (s *Storage) runScrub(ctx context.Context) {
	// The first pass comes early, or a node that is restarted often would never be checked.
	for next := min(compareFirst, s.opts.CompareEvery); ; {
		if pace.Sleep(ctx, next); ctx.Err() != nil {
			return
		}
		began := time.Now()
		if err := s.scrub(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Warn("this member's files could not be verified", "replica_set", s.opts.ReplicaSet, "err", err)
		}
		next = s.opts.CompareEvery - time.Since(began)
	}
}

func (s *Storage) scrub(ctx context.Context) error {
	for from := uint64(0); ; {
		// A pass can take hours, so the rate is read again for each part.
		rate := s.compareRate.Load()
		if rate == 0 {
			return nil
		}
		v, err := s.VerifyFiles(ctx, from, max(rate, slowestLook))
		if from = v.Next; err != nil || from == 0 {
			return err
		}
	}
}
