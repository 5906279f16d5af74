package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/stack"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// gRPC buffers a whole request before it shows it to anybody, and queues responses without a limit. So the server reads requests
// from the streams itself, and hands over responses in buffers that report when they have been sent.

const (
	// streamBytes is the memory of a stream that waits for its request, and queuedBytes that of one whose response is queued.
	streamBytes = 12 << 10
	queuedBytes = 2 << 10
	// MaxStreamingCalls limits the streaming calls of a connection.
	MaxStreamingCalls = 16
	// MaxUnauthenticatedWatches is lower, because anybody may watch the node's health, for any time.
	MaxUnauthenticatedWatches = 2
	// minBuffer is above the size up to which gRPC does not return buffers to their pool.
	minBuffer = 2 << 10
	maxPooled = 4 << 20
)

// buffers has all powers of two, because gRPC's own pool takes 1 MiB for a message of 33 KiB.
var buffers, _ = mem.NewBinaryTieredBufferPool(11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22) // fails only for sizes beyond an int

// poolFor returns the pool for a buffer of n bytes.
func poolFor(n int) mem.BufferPool {
	if n > maxPooled {
		return mem.NopBufferPool{}
	}
	return buffers
}

// meteredServer makes the messages of unary methods count against the memory budget. A registrar must have guarded them.
type meteredServer struct{ server grpc.ServiceRegistrar }

func (s meteredServer) RegisterService(desc *grpc.ServiceDesc, impl any) {
	metered := *desc
	metered.Methods, metered.Streams = nil, slices.Clone(desc.Streams)
	for _, m := range desc.Methods {
		metered.Streams = append(metered.Streams, grpc.StreamDesc{StreamName: m.MethodName, Handler: meterUnary(m.Handler)})
	}
	s.server.RegisterService(&metered, impl)
}

func meterUnary(handler grpc.MethodHandler) grpc.StreamHandler {
	return func(srv any, stream grpc.ServerStream) error {
		stack.Grow()
		ctx := stream.Context()
		resp, err := handler(srv, ctx, func(in any) error { return receive(stream, in.(*received)) }, nil)
		if err != nil {
			countError(ctx, err)
			return err
		}
		return send(stream, resp)
	}
}

// meterStreaming does the same for calls with many responses.
func meterStreaming(limits api.Limits, g Gate) grpc.StreamServerInterceptor {
	return func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
		if info.IsClientStream { // Only reflection and restores, which are for operators, and unknown methods, which read nothing.
			return handler(srv, stream)
		}
		from := OriginOf(stream.Context())
		defer from.streaming.Add(-1)
		limit := int32(MaxStreamingCalls)
		if from.unauthenticated() && (isHealth(info.FullMethod) || isScaler(info.FullMethod)) {
			limit = MaxUnauthenticatedWatches
		}
		if from.streaming.Add(1) > limit {
			from.Account.Waste(0)
			return reason.New(codes.ResourceExhausted, reason.Overloaded, nil,
				"this connection has reached its limit of %d streaming calls; close one, or use another connection", limit)
		}
		m := method.Named(info.FullMethod)
		s := &meteredStream{stream, received{cost: costOf(info.FullMethod, limits), account: from.Account}, m != nil && m.Is(method.Paced)}
		defer s.in.release()
		if ctx := stream.Context(); !isHealth(info.FullMethod) && !g.knows(ctx) && g.mayWait(ctx) {
			if err := s.RecvMsg(nil); err != nil {
				return err
			}
		}
		return handler(srv, s)
	}
}

// meteredStream is a call with one request and many responses.
type meteredStream struct {
	grpc.ServerStream
	in    received
	paced bool
}

func (s *meteredStream) RecvMsg(m any) error {
	err := s.in.read(m, func(any) error { return receive(s.ServerStream, &s.in) })
	if err != nil || m == nil {
		return err
	}
	// A stream would never give its turn back.
	if s.in.room, err = s.in.account.Linger(s.in.cost.response); err != nil {
		s.in.account.Waste(s.in.size)
	}
	return err
}

func (s *meteredStream) SendMsg(m any) error {
	if s.paced {
		return sendOn(s.ServerStream, nil, m)
	}
	return send(s.ServerStream, m)
}

// rawStream is implemented by the streams of gRPC's transport. Despite its name, the method fills a slice of any length.
type rawStream interface{ ReadMessageHeader([]byte) error }

var errFraming = reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "a call must have exactly one complete, uncompressed request message")

// receive reads the only request of a stream, if there is room for it, and decodes it into in.
func receive(stream grpc.ServerStream, in *received) error {
	var waiting budget.Reservation
	in.account.Charge(&waiting, streamBytes)
	defer waiting.Release()
	raw, ok := grpc.ServerTransportStreamFromContext(stream.Context()).(rawStream)
	if !ok {
		// The call came over HTTP/1.1. Or gRPC, which does not promise the method, has dropped it: a program that embeds the
		// server with such a version still works, but counts requests only once they have arrived.
		return stream.RecvMsg(in)
	}
	return receiveFrom(raw, in)
}

func receiveFrom(raw rawStream, in *received) error {
	if err := raw.ReadMessageHeader(in.prefix[:]); err != nil || in.prefix[0] != 0 {
		return framingError(err)
	}
	length := binary.BigEndian.Uint32(in.prefix[1:])
	if limit := in.cost.limits.RequestBytes; length > uint32(limit) {
		in.size = limit
		return requestTooLarge(limit)
	}
	n := int(length)
	body, err := in.account.Receive(n)
	if err != nil {
		return err
	}
	defer body.Release()
	data := poolFor(n).Get(n)
	defer poolFor(n).Put(data)
	if err := raw.ReadMessageHeader(*data); err != nil {
		return framingError(err)
	}
	if err := raw.ReadMessageHeader(in.prefix[:1]); !errors.Is(err, io.EOF) {
		return framingError(err)
	}
	if in.message == nil {
		body.Release() // Parking counts it again.
	}
	in.decode(*data)
	return nil
}

// framingError returns the error of a call whose stream had too much or too little, or failed with err.
func framingError(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errFraming
	}
	return err
}

// response is an encoded response. It acts as the pool of its own buffer, to learn when gRPC has sent it.
type response struct {
	mem.BufferPool
	data     [1]mem.Buffer
	hold     budget.Reservation
	released atomic.Bool
}

func (r *response) Put(b *[]byte) {
	r.release()
	r.BufferPool.Put(b)
}

func (r *response) release() {
	if !r.released.Swap(true) {
		r.hold.Release()
	}
}

// send queues a response, which counts against the account until it has been written.
func send(stream grpc.ServerStream, resp any) error {
	return sendOn(stream, OriginOf(stream.Context()).Account, resp)
}

// sendOn is send with another account, or none.
func sendOn(stream grpc.ServerStream, account *budget.Account, resp any) (err error) {
	a, large := resp.(*answer)
	if large {
		resp = a.message
	}
	m := resp.(proto.Message)
	n := max(proto.Size(m), minBuffer)
	r := &response{BufferPool: poolFor(n)}
	data := r.Get(n)
	*data, err = proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*data)[:0], m)
	if large {
		a.release()
	}
	if err != nil {
		return reason.New(codes.Internal, reason.Internal, nil, "cannot encode the response: %v", err)
	}
	account.Charge(&r.hold, cap(*data)+queuedBytes)
	r.data[0] = mem.NewBuffer(data, r)
	if err = stream.SendMsg(r); err != nil || stream.Context().Err() != nil {
		// gRPC drops the response to a call that has just been cancelled without returning its buffer.
		r.release()
	}
	return err
}

// errorCopies covers an error's message and details in the encodings of gRPC's trailers.
const errorCopies = 3

// countError counts the error of a call, if any, until it has been written. A cancelled call gets none.
func countError(ctx context.Context, err error) {
	if c, ok := OriginOf(ctx).Conn.(*port.Conn); ok && err != nil && ctx.Err() == nil {
		c.Failed(errorCopies * proto.Size(status.Convert(err).Proto()))
	}
}
