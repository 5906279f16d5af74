package gateway

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

// accessService serves the cluster's keys and the node's audit log.
type accessService struct {
	*keys.Service
	gate Gate
}

func (s accessService) ListAuditEvents(_ context.Context, req *v1.ListAuditEventsRequest) (*v1.ListAuditEventsResponse, error) {
	return &v1.ListAuditEventsResponse{Events: s.gate.Audit.Last(req.GetLast())}, nil
}

// CreateKey implements v1.AccessServiceServer. A caller that got in because there was no key can only create the first.
func (s accessService) CreateKey(ctx context.Context, req *v1.CreateKeyRequest) (*v1.CreateKeyResponse, error) {
	switch id, err := s.caller(ctx, v1.AccessService_CreateKey_FullMethodName); {
	case err != nil:
		return nil, err
	case id == access.Everybody:
		return s.CreateFirstKey(ctx, req)
	}
	return s.Service.CreateKey(ctx, req)
}

// RevokeKey implements v1.AccessServiceServer. A caller that got in because there was no key revokes none.
func (s accessService) RevokeKey(ctx context.Context, req *v1.RevokeKeyRequest) (*v1.RevokeKeyResponse, error) {
	switch id, err := s.caller(ctx, v1.AccessService_RevokeKey_FullMethodName); {
	case err != nil:
		return nil, err
	case id == access.Everybody && req.GetAll() && req.GetId() == "":
		// The first key may be created at any moment. Its ID cannot be guessed, but "all" would include it.
		return &v1.RevokeKeyResponse{}, nil
	}
	return s.Service.RevokeKey(ctx, req)
}

// caller returns who changes the keys. A node that knows of none asks the store first, because another node may
// just have created one.
func (s accessService) caller(ctx context.Context, name string) (*access.Identity, error) {
	if !s.gate.closed() && s.Read(ctx) != nil {
		return nil, errKeysUnknown
	}
	return s.gate.authorize(ctx, method.Named(name))
}
