package gateway

import (
	"context"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// AuditCall returns a function that records the outcome of a call.
func (g Gate) AuditCall(ctx context.Context, who *access.Identity, method string, req any) func(error) {
	if who == nil {
		if id := claimedKey(ctx); id != "" {
			who = &access.Identity{Credential: access.APIKey, KeyID: id}
		}
	}
	return func(err error) { g.Audit.Record(who, OriginOf(ctx).remote.Addr(), method, req, err) }
}

// auditSubject returns what the log shows of a change. For a new key, that is its description, because later events name it by its ID.
func auditSubject(req, resp any) any {
	if made, _ := resp.(*v1.CreateKeyResponse); made != nil {
		return made.GetKey()
	}
	if reloaded, _ := resp.(*v1.ReloadConfigResponse); reloaded != nil {
		return reloaded // the request is empty
	}
	return req
}

// auditedUnary returns an interceptor that passes a call's request and outcome to ended.
func auditedUnary(ended callEnded) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		resp, err := handler(ctx, req)
		if err = ended(req, resp, err); err != nil {
			return nil, err
		}
		return resp, nil
	}
}

// auditedStream remembers the first request of a streaming call.
type auditedStream struct {
	grpc.ServerStream
	request any
}

func (s *auditedStream) RecvMsg(m any) error {
	if s.request == nil {
		s.request = m
	}
	return s.ServerStream.RecvMsg(m)
}
