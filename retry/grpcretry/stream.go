package grpcretry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/switchyard-dev/switchyard/retry"
)

// Stream is the interceptor for streams.
func (c *Client) Stream(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, name string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	m := c.method(name)
	now := c.clock()
	s := &stream{
		c: c, m: m, ctx: ctx, call: m.retrier.Begin(now, deadlineOf(ctx, now)), serverStreams: desc.ServerStreams,
		turn: make(chan struct{}, 1),
		open: func(ctx context.Context) (grpc.ClientStream, error) {
			return open(ctx, desc, cc, name, slices.Clip(opts)...)
		},
	}
	policy := m.retrier.Policy()
	s.perAttempt = policy.PerAttempt
	if policy.Total > 0 {
		s.ctx, s.cancel = context.WithTimeout(ctx, policy.Total)
	}
	if !s.call.Admit(c.admission, now) {
		s.end(now, retry.NotRetryable)
		return nil, errDropped
	}
	s.committed.Store(m.config.ReplayBytes < 0)
	if err := s.begin(now, nil); err != nil {
		return nil, err
	}
	s.turn <- struct{}{}
	defer s.yield()
	s.unwatch = context.AfterFunc(s.ctx, s.abandon)
	return s, nil
}

// stream is a stream that is opened again until its caller has received something.
// As with every gRPC stream, one goroutine may send while one receives.
type stream struct {
	c             *Client
	m             *method
	ctx           context.Context
	open          func(context.Context) (grpc.ClientStream, error)
	serverStreams bool
	perAttempt    time.Duration
	cancel        context.CancelFunc // nil without a total timeout

	committed atomic.Bool // it will not be opened again

	// turn is a lock for receiving and for the fields below. It is held during pauses.
	turn     chan struct{}
	ended    bool
	final    error       // what RecvMsg returns from now on
	unwatch  func() bool // keeps abandon from being called
	call     retry.Call
	attempt  *retry.Attempt
	avoid    []any
	received bool      // a message has arrived
	watchdog *watchdog // of the latest attempt, which may not have been opened

	mu     sync.Mutex
	now    opened
	sent   []any // what is to be sent again
	bytes  int
	closed bool // CloseSend was called
}

// opened is the stream of one attempt.
type opened struct {
	grpc.ClientStream
	watchdog *watchdog
}

func (s *stream) yield() { <-s.turn }

// abandon ends the logical request when its context has ended, since the caller need not receive
// after that. It cancels nothing, because that could overtake the context's own error.
func (s *stream) abandon() {
	s.turn <- struct{}{}
	defer s.yield()
	if s.ended {
		return
	}
	s.ended = true
	s.commit()
	now, err := s.c.clock(), status.FromContextError(s.ctx.Err()).Err()
	class, _ := s.m.classify(s.ctx, err, nil, s.attempt, false)
	class = min(class, retry.NotRetryable)
	s.call.Done(now, retry.Outcome{Class: class, Err: err})
	s.call.End(now, class)
}

// begin opens the stream, again and again if need be, and sends what was sent
// before. cause is what broke the previous stream, if there was one. The error is final.
func (s *stream) begin(now time.Duration, cause error) error {
	for {
		s.attempt = &retry.Attempt{Number: s.call.Number(), Avoid: s.avoid}
		s.call.Attempt(now)
		ctx := s.ctx
		if s.firstTimeout() > 0 || cause != nil {
			s.watchdog.release()
			s.watchdog = newWatchdog(ctx)
			ctx = s.watchdog
		}
		var err error
		s.watchdog.within(s.firstTimeout(), func() {
			var next grpc.ClientStream
			if next, err = s.open(numbered(ctx, s.attempt)); err == nil && !s.replay(opened{next, s.watchdog}) {
				err = cause
			}
		})
		if err == nil {
			return nil
		}
		if err = s.again(err, nil); err != nil {
			return err
		}
		now = s.c.clock()
	}
}

// firstTimeout limits each wait for the server until its first message has arrived.
func (s *stream) firstTimeout() time.Duration { return cmp.Or(s.perAttempt, s.m.config.MessageTimeout) }

// replay makes next the current stream, unless the messages for it have been dropped in the
// meantime. Errors of sending show when receiving.
func (s *stream) replay(next opened) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.ClientStream != nil && s.committed.Load() {
		return false
	}
	s.now = next
	for _, m := range s.sent {
		if next.SendMsg(m) != nil {
			return true
		}
	}
	if s.closed {
		_ = next.CloseSend()
	}
	return true
}

// again takes the failure of an attempt. It returns nil when, after the wait, the
// stream should be opened again, else the error for the caller.
func (s *stream) again(err error, trailer metadata.MD) error {
	now := s.c.clock()
	class, wait := s.m.classify(s.ctx, err, trailer, s.attempt, s.watchdog.expired())
	s.c.answered(now, class)
	if s.committed.Load() && class > retry.NotRetryable {
		class = retry.Failed
	}
	d := s.call.Done(now, retry.Outcome{Class: class, Err: err, Wait: wait})
	if !d.Again() {
		if s.attempt.Nowhere() {
			s.m.retrier.Observer().Count(retry.CountNoEndpoints)
		}
		s.end(now, class)
		return finish(err, d)
	}
	s.avoid = s.attempt.AvoidToo(s.avoid)
	if err := pause(s.ctx, d.Wait); err != nil {
		class := retry.Failed
		if status.Code(err) == codes.Canceled {
			class = retry.Ignored
		}
		s.end(s.c.clock(), class)
		return err
	}
	return nil
}

// end ends the logical request, once.
func (s *stream) end(now time.Duration, class retry.Class) {
	if !s.ended {
		s.ended = true
		s.commit()
		if s.unwatch != nil {
			s.unwatch()
		}
		s.call.End(now, class)
		s.watchdog.release()
		if s.cancel != nil {
			s.cancel()
		}
	}
}

// commit gives up the right to open the stream again.
func (s *stream) commit() {
	if s.committed.CompareAndSwap(false, true) {
		s.mu.Lock()
		s.sent, s.bytes = nil, 0
		s.mu.Unlock()
	}
}

func (s *stream) current() opened {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.now
}

func (s *stream) SendMsg(m any) error {
	s.mu.Lock()
	if !s.committed.Load() {
		size := 1 << 10 // of a message that cannot be asked
		if p, ok := m.(proto.Message); ok {
			size = max(proto.Size(p), minReplaySize)
		}
		if s.bytes+size > s.m.config.ReplayBytes {
			s.committed.Store(true)
			s.sent, s.bytes = nil, 0
		} else {
			if p, ok := m.(proto.Message); ok {
				s.sent = append(s.sent, proto.Clone(p)) // the caller may use its message again
			} else {
				s.sent = append(s.sent, m)
			}
			s.bytes += size
		}
	}
	now := s.now
	s.mu.Unlock()
	// Not under the lock: it may wait until the other side reads.
	var err error
	now.watchdog.within(s.m.config.MessageTimeout, func() { err = now.SendMsg(m) })
	if errors.Is(err, io.EOF) && !s.committed.Load() && s.survives(now) {
		return nil // The message is sent again with the others.
	}
	return err
}

// survives handles a stream that the sender found broken, and reports whether it may go on.
func (s *stream) survives(broken opened) bool {
	select {
	case s.turn <- struct{}{}:
		defer s.yield()
	default:
		return true // The receiver is about to decide.
	}
	if !s.ended && s.current().watchdog == broken.watchdog { // A reopened stream has a new watchdog.
		if header, _ := broken.Header(); header != nil {
			s.commit() // The status may be behind messages that only the caller can receive.
			return false
		}
		s.final = s.resume(broken, broken.RecvMsg(new(emptypb.Empty)))
	}
	return !s.ended
}

// resume takes the error with which a stream ended. It returns nil if it has opened another.
func (s *stream) resume(old opened, err error) error {
	if s.ended || errors.Is(err, io.EOF) {
		s.success()
		return err
	}
	if err := s.again(err, old.Trailer()); err != nil {
		return err
	}
	return s.begin(s.c.clock(), err)
}

func (s *stream) CloseSend() error {
	s.mu.Lock()
	s.closed = true
	now := s.now
	s.mu.Unlock()
	return now.CloseSend()
}

func (s *stream) RecvMsg(m any) error {
	s.turn <- struct{}{}
	defer s.yield()
	for s.final == nil {
		now := s.current()
		limit := s.firstTimeout()
		if s.received {
			limit = s.m.config.MessageTimeout
		}
		var err error
		now.watchdog.within(limit, func() { err = now.RecvMsg(m) })
		if err == nil {
			s.commit()
			s.received = true
			if !s.serverStreams {
				if fraction := s.m.config.Fraction; fraction != nil {
					s.call.Partial(fraction(m))
				}
				s.success()
			}
			return nil
		}
		s.final = s.resume(now, err)
	}
	return s.final
}

func (s *stream) success() {
	if s.ended {
		return
	}
	now := s.c.clock()
	class, _ := s.m.classify(s.ctx, nil, nil, s.attempt, false)
	s.c.answered(now, class)
	s.call.Done(now, retry.Outcome{Class: class})
	s.end(now, class)
}

// Header implements grpc.ClientStream. Headers that the caller has seen bind the
// stream to the server they came from.
func (s *stream) Header() (md metadata.MD, err error) {
	now := s.current()
	now.watchdog.within(s.firstTimeout(), func() { md, err = now.Header() })
	if err == nil && md != nil {
		s.commit()
	}
	return md, err
}

func (s *stream) Trailer() metadata.MD { return s.current().Trailer() }

func (s *stream) Context() context.Context { return s.current().Context() }
