package storagerpc

import (
	"context"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

func (s *Server) StartSplit(ctx context.Context, req *v1.StartSplitRequest) (*v1.StartSplitResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.StartSplitResponse, error) {
		var err error
		switch req.GetStep() {
		case v1.SplitStep_SPLIT_STEP_HOLD:
			err = s.storage.HoldMoves(ctx, req.GetBucketCount())
		case v1.SplitStep_SPLIT_STEP_RELEASE:
			err = s.storage.ReleaseMoves(ctx, req.GetBucketCount())
		case v1.SplitStep_SPLIT_STEP_BEGIN:
			err = s.storage.BeginSplit(ctx, req.GetBucketCount())
		default:
			err = &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("unknown step %v", req.GetStep())}
		}
		return &v1.StartSplitResponse{}, err
	})
}

func (s *Server) SplitStatus(ctx context.Context, _ *v1.SplitStatusRequest) (*v1.SplitStatusResponse, error) {
	return admin(ctx, s, func(_ context.Context) (*v1.SplitStatusResponse, error) {
		p := s.storage.SplitProgress()
		resp := &v1.SplitStatusResponse{
			Phase: p.Phase, BucketCount: p.BucketCount, Configured: p.Told,
			Buckets: uint32(p.Buckets), Done: uint32(p.Done), Moving: uint32(p.Moving),
			Rows: p.Rows, MovedRows: p.Moved, MovedBytes: p.Bytes, MisplacedRows: p.Misplaced,
		}
		if p.Splitting() {
			resp.OldCallers = uint32(s.Callers(p.BucketCount))
		}
		return resp, nil
	})
}

func (s *Server) FinishSplit(ctx context.Context, req *v1.FinishSplitRequest) (*v1.FinishSplitResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.FinishSplitResponse, error) {
		return &v1.FinishSplitResponse{}, s.storage.FinishSplit(ctx, req.GetBucketCount(), req.GetDespiteMisplaced())
	})
}
