package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	gstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/retry"
)

// ClientOptions configure a Client.
type ClientOptions struct {
	// Dial connects to the server. It returns ErrNotSpoken if it learns on the way, as from a
	// TLS handshake, that the server does not know this protocol. Required.
	Dial Dialer
	// Codec writes requests and reads responses. Required.
	Codec encoding.CodecV2
	// MaxMessage is the largest message in bytes, either way. Required.
	MaxMessage int
	// Authorization returns what gRPC would send as the metadata "authorization". Nil for nothing.
	Authorization func(context.Context) (string, error)
	// Shared is for a connection that carries the calls of many; see shared.go.
	Shared bool
	// DialTimeout bounds connecting. Default 5 s.
	DialTimeout time.Duration
}

// Client makes unary calls over one connection, which it makes when it is needed and
// again when it was lost. It implements grpc.ClientConnInterface. It is safe for
// concurrent use.
type Client struct {
	opts ClientOptions
	live atomic.Pointer[clientConn] // the connection that takes calls, or nil
	life context.Context            // ends with Close
	end  context.CancelFunc

	mu      sync.Mutex
	dialing chan struct{} // closed when the dial under way is over
	failed  error         // why the last dial failed
	retryAt time.Time     // when to dial again after ErrNotSpoken
	pause   time.Duration // before that
	conns   map[*clientConn]struct{}
	closed  bool
	wg      sync.WaitGroup
}

// ErrNotSpoken says that whoever answers at the server's address does not know this
// protocol, or stays silent. Calls go over gRPC then. They get this error at once until a later
// dial, which none of them waits for, finds otherwise.
var ErrNotSpoken = errors.New("link: the server does not speak this protocol")

// ErrNotSpoken is believed for a time that doubles between these.
const notSpokenAtFirst, notSpokenFor = time.Second, 30 * time.Second

// redialPause is the least time between two dials that no call waits for.
const redialPause = 100 * time.Millisecond

// ErrCannotConnect says that nobody answers at the server's address. The error is an
// Unavailable status as well.
var ErrCannotConnect = errors.New("link: cannot connect")

type connectError struct{ cause error }

func (e *connectError) Error() string               { return ErrCannotConnect.Error() + ": " + e.cause.Error() }
func (e *connectError) Unwrap() error               { return e.cause }
func (e *connectError) Is(target error) bool        { return target == ErrCannotConnect }
func (e *connectError) GRPCStatus() *gstatus.Status { return gstatus.New(codes.Unavailable, e.Error()) }

// NewClient makes a client. It does not connect yet.
func NewClient(o ClientOptions) *Client {
	if o.DialTimeout <= 0 {
		o.DialTimeout = 5 * time.Second
	}
	c := &Client{opts: o, conns: map[*clientConn]struct{}{}}
	c.life, c.end = context.WithCancel(context.Background())
	return c
}

// Close ends the connection. Calls in progress fail.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.end()
	conns := make([]*clientConn, 0, len(c.conns))
	for x := range c.conns {
		conns = append(conns, x)
	}
	c.mu.Unlock()
	for _, x := range conns {
		x.Close()
	}
	c.wg.Wait()
	return nil
}

var errClosed = gstatus.Error(codes.Canceled, "link: the client was closed")

// connection returns a connection that takes calls.
func (c *Client) connection(ctx context.Context) (*clientConn, error) {
	for {
		if x := c.live.Load(); x != nil {
			return x, nil
		}
		c.mu.Lock()
		if c.closed {
			c.mu.Unlock()
			return nil, errClosed
		}
		if x := c.live.Load(); x != nil {
			c.mu.Unlock()
			return x, nil
		}
		notSpoken := errors.Is(c.failed, ErrNotSpoken)
		if c.dialing == nil && (!notSpoken || time.Now().After(c.retryAt)) {
			c.beginDial()
		}
		wait := c.dialing
		c.mu.Unlock()
		if notSpoken {
			return nil, ErrNotSpoken
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, gstatus.FromContextError(ctx.Err()).Err()
		}
		c.mu.Lock()
		err := c.failed
		c.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
}

// beginDial needs the lock.
func (c *Client) beginDial() {
	c.dialing = make(chan struct{})
	c.wg.Add(1)
	go c.dial()
}

// dial connects on behalf of everyone who waits.
func (c *Client) dial() {
	defer c.wg.Done()
	ctx, cancel := context.WithTimeout(c.life, c.opts.DialTimeout)
	defer cancel()
	x, err := c.connect(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	// A server that is stopping or frozen looks the same as one that does not know the protocol.
	c.pause = retry.Doubling(notSpokenAtFirst, notSpokenFor).After(c.pause)
	if !errors.Is(err, ErrNotSpoken) {
		c.pause = redialPause
	}
	c.failed = err
	c.retryAt = time.Now().Add(c.pause)
	if c.closed {
		if c.failed = errClosed; err == nil {
			x.Close()
		}
	} else if err == nil {
		c.conns[x] = struct{}{}
		c.live.Store(x)
		c.wg.Add(2)
		go x.read()
		go x.watch()
	}
	close(c.dialing)
	c.dialing = nil
}

func (c *Client) connect(ctx context.Context) (*clientConn, error) {
	nc, err := c.opts.Dial(ctx)
	if errors.Is(err, ErrNotSpoken) {
		return nil, err
	}
	if err != nil {
		return nil, &connectError{err}
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	x := &clientConn{conn: newConn(nc, c.opts.MaxMessage, c.opts.Shared), c: c, calls: map[uint64]*pendingCall{}, ended: make(chan struct{}), drained: make(chan struct{})}
	answer := make([]byte, len(Preface))
	_, err = io.WriteString(nc, greeting)
	if err == nil {
		_, err = io.ReadFull(x.in, answer)
	}
	if !stop() || err != nil || string(answer) != Preface {
		nc.Close()
		return nil, ErrNotSpoken
	}
	return x, nil
}

// clientConn is one connection of a client.
type clientConn struct {
	*conn
	c              *Client
	ended, drained chan struct{}

	authorized atomic.Pointer[string]      // what the server knows
	ready      atomic.Pointer[pendingCall] // one that has ended, to be used again

	cmu   sync.Mutex
	next  uint64
	calls map[uint64]*pendingCall
	err   error // why it ended

	expiry    *time.Timer // see Deadline
	expiresAt time.Time   // when it fires; zero if it does not
}

// pendingCall is a call that waits for its answer. done receives once.
type pendingCall struct {
	reply    any
	done     chan error
	deadline time.Time // zero unless the connection has to watch it
}

// AwaitAnswer is an option for calls whose answer must not get lost, such as one that brings
// leases. When such a call is cancelled, Invoke waits up to Limit for the server's answer. If the
// call had already succeeded, Invoke returns its result. Only Client supports this option; other
// connections ignore it.
type AwaitAnswer struct {
	grpc.EmptyCallOption
	Limit time.Duration
}

// awaitTime returns how long a cancelled call waits for its answer.
func awaitTime(options []grpc.CallOption) time.Duration {
	for _, o := range options {
		if a, ok := o.(AwaitAnswer); ok {
			return a.Limit
		}
	}
	return 0
}

// Invoke implements grpc.ClientConnInterface. Of the options only AwaitAnswer counts.
func (c *Client) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	if len(method) > maxMethod {
		return gstatus.Errorf(codes.Internal, "link: the method's name has %d bytes", len(method))
	}
	// caller is the context to watch, and until the deadline that is not part of it.
	caller, until := ctx, time.Time{}
	if d, ok := ctx.(*Deadline); ok {
		caller, until = d.parent, d.at
	}
	if err := caller.Err(); err != nil {
		return gstatus.FromContextError(err).Err()
	}
	x, err := c.connection(ctx)
	if err != nil {
		return err
	}
	if err := x.authorize(ctx); err != nil {
		return err
	}
	data, err := c.opts.Codec.Marshal(args)
	if err != nil {
		return gstatus.Errorf(codes.Internal, "link: cannot encode the request: %v", err)
	}
	if n := data.Len(); n > c.opts.MaxMessage {
		data.Free()
		return gstatus.Errorf(codes.ResourceExhausted, "link: the request has %d bytes; the limit is %d", n, c.opts.MaxMessage)
	}
	var timeout time.Duration
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(time.Until(deadline), time.Millisecond)
	}
	id, p, err := x.begin(reply, until)
	if err != nil {
		data.Free()
		return err
	}
	var headSpace [requestHead + maxMethod]byte
	var partSpace [4][]byte
	parts := append(partSpace[:0], appendRequestHead(headSpace[:0], timeout, method))
	for _, b := range data {
		parts = append(parts, b.ReadOnlyData())
	}
	_ = x.sendMessage(ctx, kindRequest, id, data.Len(), parts) // The end of ctx is handled below.
	data.Free()
	select {
	case err = <-p.done:
		x.recycle(p)
		if err == errExpired {
			// A server that was paused counts the call's time from when it has read it.
			_ = x.send(kindCancel, id)
		}
		return err
	case <-caller.Done():
	}
	// The server may have done the work already. A caller for whom that matters waits for the answer; see
	// AwaitAnswer.
	_ = x.send(kindCancel, id)
	if limit := awaitTime(options); limit > 0 {
		timer := time.NewTimer(limit)
		defer timer.Stop()
		select {
		case err = <-p.done:
			return answerAfterGivingUp(ctx, err)
		case <-timer.C:
		}
	}
	// If the reader has taken the call out of the table, it is writing into reply, so this must wait for it.
	if x.take(id) == nil {
		return answerAfterGivingUp(ctx, <-p.done)
	}
	return gstatus.FromContextError(ctx.Err()).Err()
}

// answerAfterGivingUp is what a caller learns whose call was answered after ctx had ended.
// The server knows only that the call was cancelled; whether that was for its deadline, the
// caller's context says.
func answerAfterGivingUp(ctx context.Context, answer error) error {
	if gstatus.Code(answer) == codes.Canceled {
		return gstatus.FromContextError(ctx.Err()).Err()
	}
	return answer
}

func (c *Client) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, gstatus.Error(codes.Unimplemented, "link: streams are not supported")
}

// authorize tells the server who makes the next requests, if it does not know. Frames arrive in
// their order, so nothing has to wait for it.
func (x *clientConn) authorize(ctx context.Context) error {
	if x.c.opts.Authorization == nil {
		return nil
	}
	value, err := x.c.opts.Authorization(ctx)
	if err != nil {
		if _, ok := gstatus.FromError(err); ok {
			return err
		}
		return gstatus.Errorf(codes.Unauthenticated, "cannot get the authorization: %v", err)
	}
	if known := x.authorized.Load(); known != nil && *known == value {
		return nil
	}
	if err := x.send(kindAuth, 0, []byte(value)); err != nil {
		return nil // the connection has ended, which the call itself will report
	}
	x.authorized.Store(&value)
	return nil
}

func (x *clientConn) begin(reply any, deadline time.Time) (uint64, *pendingCall, error) {
	x.cmu.Lock()
	defer x.cmu.Unlock()
	if x.err != nil {
		return 0, nil, x.err
	}
	p := x.ready.Swap(nil)
	if p == nil {
		p = &pendingCall{done: make(chan error, 1)}
	}
	if p.reply, p.deadline = reply, deadline; !deadline.IsZero() {
		x.watchDeadline(deadline)
	}
	x.next++
	x.calls[x.next] = p
	return x.next, p, nil
}

// recycle takes a call whose answer has been received.
func (x *clientConn) recycle(p *pendingCall) {
	p.reply = nil
	x.ready.Store(p)
}

// take ends the wait of a call; nil if its answer is on its way to the caller, or
// nobody waits for it.
func (x *clientConn) take(id uint64) *pendingCall {
	x.cmu.Lock()
	defer x.cmu.Unlock()
	p := x.calls[id]
	delete(x.calls, id)
	return p
}

// read hands answers to their callers.
func (x *clientConn) read() {
	defer x.c.wg.Done()
	for {
		f, err := x.readFrame()
		if err != nil {
			x.end(err)
			return
		}
		switch f.kind {
		case kindResponse:
			if p := x.take(f.call); p != nil {
				err := x.c.opts.Codec.Unmarshal(mem.BufferSlice{f.body}, p.reply)
				if err != nil {
					err = gstatus.Errorf(codes.Internal, "link: cannot decode the response: %v", err)
				}
				p.done <- err
			}
		case kindError:
			if p := x.take(f.call); p != nil {
				p.done <- decodeError(f.body.ReadOnlyData())
			}
		case kindPing:
			_ = x.send(kindPong, f.call)
		case kindGoaway:
			x.drain()
		case kindPong:
		default: // of a later version
		}
		f.body.Free()
	}
}

func decodeError(b []byte) error {
	var s status.Status
	if err := proto.Unmarshal(b, &s); err != nil {
		return gstatus.Errorf(codes.Internal, "link: cannot decode the error: %v", err)
	}
	if codes.Code(s.GetCode()) == codes.OK {
		return gstatus.Error(codes.Internal, "link: an error without a code")
	}
	return gstatus.FromProto(&s).Err()
}

// drain lets no more calls begin here.
func (x *clientConn) drain() {
	if x.c.live.CompareAndSwap(x, nil) {
		close(x.drained)
	}
}

func (x *clientConn) Drained() <-chan struct{} { return x.drained }

// end answers all calls after the connection was lost.
func (x *clientConn) end(err error) {
	x.Close()
	x.drain()
	x.c.mu.Lock()
	delete(x.c.conns, x)
	closed := x.c.closed
	x.c.mu.Unlock()
	lost := errClosed
	if !closed {
		if err == io.EOF {
			err = errors.New("the server closed it")
		}
		lost = gstatus.Error(codes.Unavailable, fmt.Sprintf("link: the connection was lost: %v", err))
	}
	x.cmu.Lock()
	x.err = lost
	calls := x.calls
	x.calls = map[uint64]*pendingCall{}
	if x.expiry != nil {
		x.expiry.Stop()
	}
	x.cmu.Unlock()
	for _, p := range calls {
		p.done <- lost
	}
	close(x.ended)
}

// watch pings a silent server, and gives up one that does not answer.
func (x *clientConn) watch() {
	defer x.c.wg.Done()
	t := time.NewTicker(pingAfter / 2)
	defer t.Stop()
	for {
		select {
		case <-x.ended:
			return
		case <-x.drained:
			x.watchDrained()
			return
		case now := <-t.C:
			if now.UnixNano()-x.lastRead.Load() > int64(deadAfter) {
				x.Close()
				return
			}
			if now.UnixNano()-x.lastWrite.Load() > int64(pingAfter) || now.UnixNano()-x.lastRead.Load() > int64(pingAfter) {
				_ = x.send(kindPing, 0)
			}
		}
	}
}

// watchDrained gives up sooner on a server that is stopping. Its machine may be gone before its last answers, and those who choose
// connections no longer look at this one. Pings are counted instead of time, so that a pause of this process is not held against it.
func (x *clientConn) watchDrained() {
	t := time.NewTicker(drainedPingEvery)
	defer t.Stop()
	heard := x.lastRead.Load()
	for unanswered := 0; unanswered < drainedPings; {
		go func() { _ = x.send(kindPing, 0) }() // It may block until the connection is closed.
		select {
		case <-x.ended:
			return
		case <-t.C:
		}
		unanswered++
		if last := x.lastRead.Load(); last != heard {
			heard = last
			unanswered = 0
		}
	}
	x.Close()
}
