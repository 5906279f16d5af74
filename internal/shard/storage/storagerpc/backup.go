package storagerpc

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func (s *Server) BeginCut(ctx context.Context, req *v1.BeginCutRequest) (*v1.BeginCutResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.BeginCutResponse, error) {
		resp, err := s.storage.BeginCut(ctx, req.GetId(), time.Duration(req.GetHoldMilliseconds())*time.Millisecond)
		if err == nil {
			resp.Member = s.opts.Member
		}
		return resp, err
	})
}

func (s *Server) ConfirmCut(ctx context.Context, req *v1.ConfirmCutRequest) (*v1.ConfirmCutResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.ConfirmCutResponse, error) {
		return &v1.ConfirmCutResponse{}, s.storage.ConfirmCut(ctx, req.GetId())
	})
}

func (s *Server) ReadCut(ctx context.Context, req *v1.ReadCutRequest) (*v1.ReadCutResponse, error) {
	return admin(ctx, s, func(context.Context) (*v1.ReadCutResponse, error) {
		rows, next, err := s.storage.ReadCut(req.GetId(), req.GetFrom(), req.GetTo())
		return &v1.ReadCutResponse{Rows: rows, Next: next}, err
	})
}

func (s *Server) EndCut(ctx context.Context, req *v1.EndCutRequest) (*v1.EndCutResponse, error) {
	return admin(ctx, s, func(context.Context) (*v1.EndCutResponse, error) {
		s.storage.EndCut(req.GetId())
		return &v1.EndCutResponse{}, nil
	})
}

func (s *Server) SetRestore(ctx context.Context, req *v1.SetRestoreRequest) (*v1.SetRestoreResponse, error) {
	return admin(ctx, s, func(ctx context.Context) (*v1.SetRestoreResponse, error) {
		return &v1.SetRestoreResponse{}, s.storage.SetRestore(ctx, req.GetAttempt(), req.GetOpen())
	})
}
