package gateway

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// A proxy that offers both HTTP/2 and HTTP/1.1 looks like a browser in the TLS handshake, and so gets HTTP/1.1 even for gRPC.
// A call with one request needs nothing that HTTP/1.1 lacks: messages go into the body, and the status into the trailers.
// grpc.Server.ServeHTTP is of no use here, because it reads requests outside the memory budget and panics in a graceful stop.

const grpcMedia = "application/grpc"

// maxTrailerMessage limits the message of an error, which the trailers have twice. Go's proxies read 4 KiB of them.
const maxTrailerMessage = 600

// withGRPC returns a handler that serves gRPC calls over HTTP/1.1, with the guards of NewGRPCServer, and leaves the rest to next.
func withGRPC(next http.Handler, o Options) http.Handler {
	s := &http1Server{methods: map[string]http1Method{}, interceptors: streamInterceptors(o), drain: int64(receiveBytes(o.Frontend.Limits()))}
	registerAll(meteredServer{s}, o)
	calls := guardBrowsers(s, o)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		media := r.Header.Get("Content-Type")
		if r.Method == http.MethodPost && (media == grpcMedia || media == grpcMedia+"+proto") && !OriginOf(r.Context()).Listener.Console {
			calls.ServeHTTP(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

type http1Server struct {
	methods      map[string]http1Method // by full name
	interceptors []grpc.StreamServerInterceptor
	drain        int64 // how much of a refused request is read
}

type http1Method struct {
	service any
	handler grpc.StreamHandler
}

// RegisterService takes what a meteredServer has made of a service, and intercepts the same methods as gRPC does.
func (s *http1Server) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for _, m := range desc.Streams {
		if m.ClientStreams {
			continue
		}
		info := &grpc.StreamServerInfo{FullMethod: "/" + desc.ServiceName + "/" + m.StreamName, IsServerStream: m.ServerStreams}
		handler := m.Handler
		for i := len(s.interceptors) - 1; i >= 0 && m.ServerStreams; i-- {
			next := handler
			handler = func(srv any, stream grpc.ServerStream) error { return s.interceptors[i](srv, stream, info, next) }
		}
		s.methods[info.FullMethod] = http1Method{impl, handler}
	}
}

func (s *http1Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	keepHeaders(r)
	ctx := withAuthorization(r)
	if timeout, ok := grpcTimeout(r.Header.Get("Grpc-Timeout")); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	w.Header().Set("Content-Type", grpcMedia)
	// Even an early error goes into trailers. In the headers, it would get lost at a proxy that sends them on before the end.
	w.Header().Set("Trailer", "Grpc-Status, Grpc-Message, Grpc-Status-Details-Bin")
	w.WriteHeader(http.StatusOK)
	m, ok := s.methods[r.URL.Path]
	if !ok {
		setStatus(w.Header(), unknownMethodError(ctx, r.URL.Path[:min(len(r.URL.Path), 255)]))
		return
	}
	err := m.handler(m.service, &http1Stream{ctx, r.Body, w})
	// A proxy that cannot send the whole of a refused request reports that instead of the answer.
	_, _ = io.CopyN(io.Discard, r.Body, s.drain)
	setStatus(w.Header(), err)
}

// grpcTimeout reads the header of that name: up to eight digits and a unit.
func grpcTimeout(text string) (time.Duration, bool) {
	if len(text) < 2 || len(text) > 9 {
		return 0, false
	}
	units := []time.Duration{time.Nanosecond, time.Microsecond, time.Millisecond, time.Second, time.Minute, time.Hour}
	unit := strings.IndexByte("numSMH", text[len(text)-1])
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 32)
	if err != nil || unit < 0 || time.Duration(n) > math.MaxInt64/units[unit] {
		return 0, false
	}
	return time.Duration(n) * units[unit], true
}

func setStatus(trailers http.Header, err error) {
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	trailers.Set("Grpc-Status", strconv.Itoa(int(s.Code())))
	if err == nil {
		return
	}
	p := s.Proto()
	if len(p.Message) > maxTrailerMessage {
		p.Message = strings.ToValidUTF8(p.Message[:maxTrailerMessage], "") + "…"
	}
	trailers.Set("Grpc-Message", url.PathEscape(p.Message))
	if data, err := proto.Marshal(p); err == nil {
		trailers.Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(data))
	}
}

// http1Stream is a call for receive and send, through which all messages pass.
type http1Stream struct {
	ctx  context.Context
	body io.Reader
	w    http.ResponseWriter
}

func (s *http1Stream) Context() context.Context { return s.ctx }

// No method sends metadata.
func (*http1Stream) SetHeader(metadata.MD) error  { return nil }
func (*http1Stream) SendHeader(metadata.MD) error { return nil }
func (*http1Stream) SetTrailer(metadata.MD)       {}

func (s *http1Stream) RecvMsg(in any) error { return receiveFrom(s, in.(*received)) }

// ReadMessageHeader implements rawStream.
func (s *http1Stream) ReadMessageHeader(p []byte) error {
	_, err := io.ReadFull(s.body, p)
	return err
}

func (s *http1Stream) SendMsg(m any) error {
	data := m.(*response).data[0]
	defer data.Free()
	if _, err := s.w.Write(binary.BigEndian.AppendUint32([]byte{0}, uint32(data.Len()))); err != nil {
		return err
	}
	if _, err := s.w.Write(data.ReadOnlyData()); err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}
