package link

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// holder starts the calls of one method, and leaves their answers to the test.
type holder chan Reply

func (h holder) Start(_ context.Context, method, _ []byte, _ time.Duration, reply Reply) bool {
	if string(method) == "/held" {
		h <- reply
	}
	return string(method) == "/held"
}

// pipes is a listener without a network, and without buffers.
type pipes struct {
	net.Listener
	conns chan net.Conn
}

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) dial(context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	p.conns <- theirs
	return ours, nil
}

func startHolding(t *testing.T) (*Server, pipes, holder) {
	h, l := make(holder, 10), pipes{conns: make(chan net.Conn)}
	s := NewServer(ServerOptions{Codec: codec, MaxMessage: 1 << 20, Starter: func(context.Context) Starter { return h }})
	s.RegisterService((&service{}).desc(), nil)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() {
		close(l.conns)
		s.Stop()
	})
	return s, l, h
}

func TestStarter_aStopWaitsForItsCallsAndOthersGoToTheirHandlers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, held := startHolding(t)
		c := NewClient(ClientOptions{Codec: codec, MaxMessage: 1 << 20, Dial: l.dial})
		defer c.Close()
		outcome := make(chan error)
		go func() { outcome <- c.Invoke(t.Context(), "/held", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue)) }()
		reply := <-held
		require.NoError(t, c.Invoke(t.Context(), "/test.Service/Do", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue)))
		go s.GracefulStop()
		synctest.Wait()
		reply.Send(nil, status.Error(codes.NotFound, "nothing here"))
		require.Equal(t, codes.NotFound, status.Code(<-outcome))
	})
}

func TestReply_doesNotWaitForAClientThatIsNotReading(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, l, held := startHolding(t)
		nc, _ := l.dial(t.Context())
		c := newConn(nc, 1<<20, false)
		_, err := io.WriteString(nc, Preface)
		require.NoError(t, err)
		_, err = io.ReadFull(c.in, make([]byte, len(Preface)))
		require.NoError(t, err)
		for call := range uint64(3) {
			require.NoError(t, c.send(kindRequest, call, appendRequestHead(nil, 0, "/held")))
			(<-held).Send(bytes.Repeat([]byte{byte(call)}, 100), nil)
		}
		for call := range uint64(3) {
			f, err := c.readFrame()
			require.NoError(t, err)
			require.Equal(t, call, f.call)
			require.Equal(t, bytes.Repeat([]byte{byte(call)}, 100), f.body.ReadOnlyData())
		}
	})
}

func TestDeadline_endsEachCallAtItsOwnTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, l, held := startHolding(t)
		c := NewClient(ClientOptions{Codec: codec, MaxMessage: 1 << 20, Dial: l.dial})
		defer c.Close()
		require.NoError(t, c.Invoke(t.Context(), "/test.Service/Do", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue)))
		begin, ended := time.Now(), make(chan time.Duration)
		for _, seconds := range []time.Duration{3, 1, 2} {
			go func() {
				ctx := WithDeadline(t.Context(), begin.Add(seconds*time.Second))
				defer ctx.Release()
				err := c.Invoke(ctx, "/held", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue))
				if status.Code(err) != codes.DeadlineExceeded || ctx.Err() != context.DeadlineExceeded {
					t.Errorf("the call ended with %v, and its context with %v", err, ctx.Err())
				}
				ended <- time.Since(begin)
			}()
			defer (<-held).Send(nil, nil)
		}
		require.Equal(t, []time.Duration{time.Second, 2 * time.Second, 3 * time.Second}, []time.Duration{<-ended, <-ended, <-ended})
	})
}

func TestDeadline_cancelsItsCallAtAServerThatReadsItLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		handlers := &service{began: make(chan struct{}, 1)}
		l := pipes{conns: make(chan net.Conn)}
		s := NewServer(ServerOptions{Codec: codec, MaxMessage: 1 << 20})
		s.RegisterService(handlers.desc(), nil)
		go func() { _ = s.Serve(l) }()
		defer s.Stop()
		defer close(l.conns)
		v := &valve{shut: make(chan struct{}, 1)}
		c := NewClient(ClientOptions{Codec: codec, MaxMessage: 1 << 20, Shared: true, Dial: func(ctx context.Context) (_ net.Conn, err error) {
			v.Conn, err = l.dial(ctx)
			return v, err
		}})
		defer c.Close()
		require.NoError(t, c.Invoke(t.Context(), "/test.Service/Do", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue)))

		v.shut <- struct{}{}
		ctx := WithDeadline(t.Context(), time.Now().Add(time.Second))
		defer ctx.Release()
		err := c.Invoke(ctx, "/test.Service/Do", wrapperspb.Bytes([]byte("wait")), new(wrapperspb.BytesValue))
		require.Equal(t, codes.DeadlineExceeded, status.Code(err))
		<-v.shut
		<-handlers.began
		synctest.Wait()
		require.Zero(t, handlers.waiting.Load())
	})
}

func TestGoaway_leavesACallWaitingOnlyWhileTheServerAnswers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, held := startHolding(t)
		v := &valve{shut: make(chan struct{}, 1)}
		c := NewClient(ClientOptions{Codec: codec, MaxMessage: 1 << 20, Dial: func(ctx context.Context) (_ net.Conn, err error) {
			v.Conn, err = l.dial(ctx)
			return v, err
		}})
		defer c.Close()
		outcome := make(chan error, 1)
		go func() { outcome <- c.Invoke(t.Context(), "/held", wrapperspb.Bytes(nil), new(wrapperspb.BytesValue)) }()
		defer (<-held).Send(nil, nil)
		go s.GracefulStop()
		time.Sleep(time.Minute + drainedPingEvery/2)
		require.Empty(t, outcome)

		v.shut <- struct{}{}
		time.Sleep((drainedPings + 1) * drainedPingEvery)
		<-v.shut
		require.Len(t, outcome, 1)
		require.Equal(t, codes.Unavailable, status.Code(<-outcome))
	})
}
