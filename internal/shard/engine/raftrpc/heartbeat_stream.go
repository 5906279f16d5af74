package raftrpc

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// HeartbeatStreamer is a Host whose heartbeats may share a stream.
type HeartbeatStreamer interface {
	// StreamsHeartbeats reports whether the feature level allows it.
	StreamsHeartbeats() bool
}

// heartbeatStream carries the heartbeats to one member. It has one at a time, so an answer always belongs to the last question.
type heartbeatStream struct {
	busy   sync.Mutex
	stream v1.RaftService_StreamHeartbeatsClient // nil: none is open
	cancel context.CancelFunc
}

// sendHeartbeat has the results of the call Heartbeat.
func (p *peer) sendHeartbeat(ctx context.Context, c v1.RaftServiceClient, req *v1.HeartbeatRequest) (*v1.HeartbeatResponse, error) {
	s := &p.heartbeats
	if host, ok := p.t.attached().(HeartbeatStreamer); !ok || !host.StreamsHeartbeats() {
		return c.Heartbeat(ctx, req)
	}
	// A heartbeat never waits for another one.
	locked := s.busy.TryLock()
	if !locked {
		return c.Heartbeat(ctx, req)
	}
	defer s.busy.Unlock()
	reused := s.stream != nil
	resp, err := s.exchange(ctx, p.t.ctx, c, req)
	// The stream may have ended long ago, with its connection or with the member's last process.
	if reused && unreachable(err) && ctx.Err() == nil {
		return s.exchange(ctx, p.t.ctx, c, req)
	}
	return resp, err
}

// exchange ends the stream unless it gets an answer within ctx. A new stream lasts as long as lifetime.
func (s *heartbeatStream) exchange(ctx, lifetime context.Context, c v1.RaftServiceClient, req *v1.HeartbeatRequest) (_ *v1.HeartbeatResponse, err error) {
	if s.stream == nil {
		lifetime, s.cancel = context.WithCancel(lifetime)
	}
	stop := context.AfterFunc(ctx, s.cancel)
	if s.stream == nil {
		s.stream, err = c.StreamHeartbeats(lifetime)
	}
	var resp *v1.StreamHeartbeatsResponse
	if err == nil {
		_ = s.stream.Send(&v1.StreamHeartbeatsRequest{Heartbeat: req}) // Recv has the reason of a failure.
		resp, err = s.stream.Recv()
	}
	if !stop() {
		err = status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		s.cancel()
		s.stream = nil
		return nil, err
	}
	return resp.GetAnswer(), nil
}

func (s *server) StreamHeartbeats(stream v1.RaftService_StreamHeartbeatsServer) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		resp, err := s.Heartbeat(stream.Context(), req.GetHeartbeat())
		if err != nil {
			return err
		}
		if err := stream.Send(&v1.StreamHeartbeatsResponse{Answer: resp}); err != nil {
			return err
		}
	}
}
