package gateway

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"path"
	"runtime/debug"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/reflection"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/externalscaler"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/gateway/keda"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

const (
	streamWindow  = 4 << 20  // bytes of one call that may be under way unread
	connWindow    = 32 << 20 // the same of all calls of a connection
	writeBuffer   = port.HTTP2WriteBuffer
	readBuffer    = 64 << 10
	maxStreams    = 1 << 16 // calls in progress on one connection; most of them polls
	pingAfter     = 30 * time.Second
	pingTimeout   = 10 * time.Second
	pingEvery     = 5 * time.Second // how often a client may ping
	maxHeaderList = 24 << 10        // room for the longest token; a poll keeps its headers while it waits

	// HelloTimeout is how long a new connection may take to begin its protocol.
	HelloTimeout = 10 * time.Second
	// MinUnauthenticated is how many connections without a credential a port allows, however small its budget is.
	MinUnauthenticated = 512

	// streamWorkers are goroutines that keep their stacks from one call to the next. While they are all busy, such as with polls,
	// further calls get a new goroutine each.
	streamWorkers = 64

	// clientReadBuffer is small, because each of thousands of connections keeps one outside the budget. It holds a TLS record.
	clientReadBuffer = 16 << 10
)

// NewGRPCServer returns a gRPC server with the API, the operators' services, KEDA's scaler, health and reflection.
func NewGRPCServer(o Options) *grpc.Server {
	s := grpc.NewServer(
		grpc.Creds(Credentials()),
		// Windows of a fixed size spare the pings that estimate them.
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.WriteBufferSize(writeBuffer),
		grpc.ReadBufferSize(clientReadBuffer),
		grpc.MaxRecvMsgSize(receiveBytes(o.Frontend.Limits())),
		grpc.ForceServerCodecV2(newCodec()),
		grpc.MaxSendMsgSize(math.MaxInt32),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.MaxHeaderListSize(maxHeaderList),
		grpc.ConnectionTimeout(HelloTimeout),
		// A worker's machine that vanished is found out, and its polls end.
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingEvery, PermitWithoutStream: true}),
		grpc.ChainStreamInterceptor(streamInterceptors(o)...),
		grpc.UnknownServiceHandler(unknownMethod),
		grpc.WaitForHandlers(true),
	)
	registerAll(meteredServer{s}, o)
	reflection.Register(s)
	return s
}

func streamInterceptors(o Options) []grpc.StreamServerInterceptor {
	return []grpc.StreamServerInterceptor{recoverStream(o.Logger), meterStreaming(o.Frontend.Limits(), o.Gate), o.Gate.stream}
}

func registerAll(s meteredServer, o Options) {
	r := registerAPI(s, o)
	healthpb.RegisterHealthServer(r, o.Health)
	externalscaler.RegisterExternalScalerServer(r, keda.Scaler{Frontend: o.Frontend})
	registerOperators(r, o)
}

// NewLinkServer returns a server with the API for the SDK's own transport.
func NewLinkServer(o Options) *link.Server {
	adds := costOf(v1.TaskService_AddTasks_FullMethodName, o.Frontend.Limits())
	s := link.NewServer(link.ServerOptions{
		Codec: newCodec(), MaxMessage: receiveBytes(o.Frontend.Limits()), Unknown: unknownMethodError, Logger: o.Logger,
		ConnContext: withOrigin, Meter: o.Gate.meterLink,
		Starter: func(ctx context.Context) link.Starter {
			return &addStarter{gate: o.Gate, frontend: o.Frontend, cost: adds, account: OriginOf(ctx).Account}
		},
	})
	registerAPI(s, o)
	return s
}

// receiveBytes is the largest message that is read. It is above the request limit, so that an oversized request gets
// an error with a reason.
func receiveBytes(l api.Limits) int { return 2*l.RequestBytes + 1<<20 }

// registerAPI registers the guarded services of the API, and returns a registrar that guards further services.
func registerAPI(s grpc.ServiceRegistrar, o Options) registrar {
	f := o.Frontend
	r := registrar{ServiceRegistrar: s, frontend: f, gate: o.Gate, logger: o.Logger, limits: f.Limits()}
	v1.RegisterTaskServiceServer(r, f)
	v1.RegisterQueueServiceServer(r, f)
	v1.RegisterStepServiceServer(r, f)
	v1.RegisterCallServiceServer(r, f)
	v1.RegisterScheduleServiceServer(r, f)
	v1.RegisterNamespaceServiceServer(r, f)
	v1.RegisterServerServiceServer(r, f)
	return r
}

func registerOperators(r registrar, o Options) {
	if o.Gate.Keys != nil {
		v1.RegisterAccessServiceServer(r, accessService{o.Gate.Keys, o.Gate})
	}
	o.Operators(r)
}

// registrar registers services with their unary methods guarded.
type registrar struct {
	grpc.ServiceRegistrar
	frontend *frontend.Frontend
	gate     Gate
	logger   *slog.Logger
	limits   api.Limits
}

func (r registrar) RegisterService(desc *grpc.ServiceDesc, impl any) {
	guarded := *desc
	guarded.Methods = make([]grpc.MethodDesc, len(desc.Methods))
	for i, m := range desc.Methods {
		guarded.Methods[i] = grpc.MethodDesc{MethodName: m.MethodName, Handler: r.guard(desc.ServiceName+"/"+m.MethodName, m.Handler)}
	}
	r.ServiceRegistrar.RegisterService(&guarded, impl)
}

// guard wraps a handler with admission, gives decoding errors a reason, and turns a panic into an INTERNAL error. An
// interceptor could not do this, because it runs after decoding.
func (r registrar) guard(name string, handler grpc.MethodHandler) grpc.MethodHandler {
	operators, cost := admission("/"+name), costOf("/"+name, r.limits)
	needed := operators != nil
	frontends := !needed && method.Named("/"+name) != nil
	return func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (resp any, err error) {
		in := &received{cost: cost, account: OriginOf(ctx).Account}
		defer func() {
			if p := recover(); p != nil {
				resp, err = nil, panicked(r.logger, name, p)
			}
			countWaste(ctx, err, in.size)
		}()
		defer in.release()
		unknown := (needed || frontends) && !r.gate.knows(ctx)
		if unknown && r.gate.mayWait(ctx) {
			if err := in.read(nil, dec); err != nil {
				return nil, err
			}
		}
		if needed {
			ended, err := r.gate.admit(ctx, operators)
			if err != nil {
				return nil, err
			}
			interceptor = auditedUnary(ended) // The servers have none of their own.
		}
		if frontends && unknown {
			if err := r.gate.screen(ctx, path.Base(name)); err != nil {
				return nil, err
			}
		}
		resp, err = handler(srv, ctx, func(m any) error { return in.readInTurn(ctx, m, dec) }, interceptor)
		if n := answerBytes(resp); err == nil && n > budget.Small {
			return admitAnswer(r.frontend, in.account, in.message, resp, protoResponseCopies*n)
		}
		return resp, err
	}
}

// received is a request to be decoded. gRPC sends its own error when a codec fails, so our codec keeps the error for
// guard instead.
type received struct {
	message any
	cost    *cost
	account *budget.Account
	work    budget.Reservation // from decoding until the call ends
	room    budget.Reservation // for the response
	prefix  [5]byte            // of a gRPC message; it is here to save an allocation
	size    int                // of the encoded request, once it is known
	err     error
	parked  *parked
}

// parked is a request that waits until its caller has been looked up. Left with gRPC, it would be buffered without being counted.
type parked struct {
	data []byte
	hold budget.Reservation
}

// read gets the request from dec and decodes it into m. If m is nil, it parks the request for the next read instead.
func (in *received) read(m any, dec func(any) error) error {
	in.message = m
	if p := in.parked; p != nil {
		defer p.hold.Release()
		in.parked = nil
		in.decode(p.data)
	} else if err := dec(in); err != nil {
		return err
	}
	return in.err
}

// readInTurn is read, and then waits for room for the response.
func (in *received) readInTurn(ctx context.Context, m any, dec func(any) error) (err error) {
	if err = in.read(m, dec); err == nil {
		in.room, err = in.account.Reserve(ctx, in.cost.name, &in.work, in.cost.response)
	}
	return err
}

func (in *received) release() {
	in.work.Release()
	in.room.Release()
	if in.parked != nil {
		in.parked.hold.Release()
	}
}

// codec is gRPC's protobuf codec, and fills in received.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(protocodec.Name)} }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	switch r := v.(type) {
	case *response:
		return r.data[:], nil
	case *answer:
		defer r.release()
		v = r.message
	}
	return c.CodecV2.Marshal(v)
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	in, ok := v.(*received)
	if !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	whole := data.MaterializeToBuffer(poolFor(data.Len()))
	defer whole.Free()
	in.decode(whole.ReadOnlyData())
	return nil
}

// decode decodes or parks data if it is within the limits and the budget has room for the result.
func (in *received) decode(data []byte) {
	c := in.cost
	if in.size = len(data); in.size > c.limits.RequestBytes {
		in.err = requestTooLarge(c.limits.RequestBytes)
		return
	}
	if in.message == nil {
		var hold budget.Reservation
		if hold, in.err = in.account.Receive(streamBytes + in.size); in.err == nil {
			in.parked = &parked{bytes.Clone(data), hold}
		}
		return
	}
	if in.work, in.err = admitWork(in.account, c.request.Proto(data, &c.limits), c.lingers); in.err != nil {
		return
	}
	// No limit applies to unknown fields, so they must not be stored or passed on.
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, in.message.(proto.Message)); err != nil {
		if _, ok := errors.AsType[invalidUTF8](err); ok {
			in.err = errNotUTF8
		} else {
			in.err = reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "cannot decode the request: %v", err)
		}
	}
}

// invalidUTF8 is how package proto marks that error.
type invalidUTF8 interface {
	error
	InvalidUTF8() bool
}

var errNotUTF8 = reason.New(codes.InvalidArgument, reason.InvalidRequest, nil,
	"a string in the request is not valid UTF-8; only payloads and lease tokens may contain arbitrary bytes")

func panicked(logger *slog.Logger, name string, p any) error {
	logger.Error("call panicked", "method", name, "panic", p, "stack", string(debug.Stack()))
	return reason.New(codes.Internal, reason.Internal, nil, "internal error in %s; see the server's log", name)
}

// recoverStream turns a panic in a streaming method into an INTERNAL error, and counts refusals.
func recoverStream(logger *slog.Logger) grpc.StreamServerInterceptor {
	return func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
		defer func() {
			if p := recover(); p != nil {
				err = panicked(logger, info.FullMethod, p)
			}
			countWaste(stream.Context(), err, 0)
			countError(stream.Context(), err)
		}()
		return handler(srv, stream)
	}
}

// unknownMethod answers calls that no service has.
func unknownMethod(_ any, stream grpc.ServerStream) error {
	name, ok := grpc.MethodFromServerStream(stream)
	if !ok {
		return errors.New("the stream has no method")
	}
	return unknownMethodError(stream.Context(), name)
}

func unknownMethodError(ctx context.Context, name string) error {
	OriginOf(ctx).Account.Waste(0)
	name = strings.ToValidUTF8(name, "?") // Otherwise the error could not be encoded.
	return reason.New(codes.Unimplemented, reason.UnknownMethod, map[string]string{"method": name},
		"the server has no method %s; it may be older than the client", name)
}
