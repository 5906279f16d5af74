package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"path"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/console"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// withConsole serves the console where it is configured. Its own address serves nothing else, because that counts as
// an admin address.
func withConsole(next http.Handler, o Options) http.Handler {
	if o.Console == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l := OriginOf(r.Context()).Listener
		if l.Console || l.Admin && o.ConsoleOnAdmin && (r.URL.Path == "/" || strings.HasPrefix(r.URL.Path+"/", console.Root)) {
			o.Console.ServeHTTP(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// consoleNode is a fourth protocol beside gRPC, HTTP and link: the console's calls pass the same guards as theirs.
type consoleNode struct {
	gate    Gate
	methods map[string]consoleMethod // by full name
	logger  *slog.Logger
}

// NewConsoleNode returns the node as the console sees it.
func NewConsoleNode(o Options) console.Node {
	n := &consoleNode{gate: o.Gate, methods: map[string]consoleMethod{}, logger: o.Logger}
	registerOperators(registerAPI(n, o), o)
	return n
}

type consoleMethod struct {
	service any
	// It has one of these.
	handler grpc.MethodHandler
	stream  grpc.StreamHandler
}

func (n *consoleNode) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for _, m := range desc.Methods {
		n.methods["/"+desc.ServiceName+"/"+m.MethodName] = consoleMethod{service: impl, handler: m.Handler}
	}
	for _, s := range desc.Streams {
		n.methods["/"+desc.ServiceName+"/"+s.StreamName] = consoleMethod{service: impl, stream: s.Handler}
	}
}

func (n *consoleNode) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	m := n.methods[method]
	if m.handler == nil {
		return unknownMethodError(ctx, method)
	}
	// The guard weighs and checks a request in its encoded form.
	data, err := proto.Marshal(req.(proto.Message))
	if err != nil {
		return errNotUTF8
	}
	out, err := m.handler(m.service, ctx, func(in any) error { in.(*received).decode(data); return nil }, nil)
	if method == v1.TaskService_AddTasks_FullMethodName {
		n.auditAdd(ctx, method, req.(*v1.AddTasksRequest), out, err)
	}
	if err != nil {
		return err
	}
	if a, ok := out.(*answer); ok {
		defer a.release()
		out = a.message
	}
	// Nobody else has the response, so its parts need not be copied.
	to := resp.(proto.Message).ProtoReflect()
	out.(proto.Message).ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		to.Set(field, value)
		return true
	})
	return nil
}

func (n *consoleNode) Stream(ctx context.Context, method string, req proto.Message, each func(proto.Message) error) error {
	m := n.methods[method]
	if m.stream == nil {
		return unknownMethodError(ctx, method)
	}
	info := &grpc.StreamServerInfo{FullMethod: method, IsServerStream: true}
	return recoverStream(n.logger)(m.service, consoleStream{ctx, req, each}, info, func(service any, stream grpc.ServerStream) error {
		return n.gate.stream(service, stream, info, m.stream)
	})
}

// consoleStream is the grpc.ServerStream of a call with one request and many responses. It has no metadata.
type consoleStream struct {
	ctx  context.Context
	req  proto.Message
	each func(proto.Message) error
}

func (s consoleStream) Context() context.Context   { return s.ctx }
func (s consoleStream) SendMsg(m any) error        { return s.each(m.(proto.Message)) }
func (s consoleStream) RecvMsg(m any) error        { proto.Merge(m.(proto.Message), s.req); return nil }
func (consoleStream) SetHeader(metadata.MD) error  { return nil }
func (consoleStream) SendHeader(metadata.MD) error { return nil }
func (consoleStream) SetTrailer(metadata.MD)       {}

// auditAdd records that somebody has added tasks by hand. The adds of programs are too many for the log.
func (n *consoleNode) auditAdd(ctx context.Context, method string, req *v1.AddTasksRequest, resp any, err error) {
	if audit.Refusal(err) {
		return // The frontend has recorded it.
	}
	if added, _ := resp.(*v1.AddTasksResponse); len(added.GetResults()) == 1 && added.GetResults()[0].GetError() != nil {
		err = reason.FromItem(added.GetResults()[0].GetError())
	}
	who, _ := n.gate.Identify(ctx)
	n.gate.AuditCall(ctx, who, path.Base(method), req)(err) // Of a task, the log takes only the ID and the kind.
}

func (n *consoleNode) Identify(ctx context.Context) (*access.Identity, error) {
	return n.gate.Identify(ctx)
}

func (n *consoleNode) Audit(ctx context.Context, who *access.Identity, what string, about proto.Message, err error) {
	n.gate.AuditCall(ctx, who, what, about)(err)
}

func (n *consoleNode) Receive(ctx context.Context, size int, read func() error) (err error) {
	from := OriginOf(ctx)
	if size > 0 {
		var transfer budget.Reservation
		if transfer, err = from.Account.Receive(size); err != nil {
			return err
		}
		defer transfer.Release()
	}
	if err := read(); err != nil {
		return err
	}
	if c, ok := from.Conn.(*port.Conn); ok {
		c.KeepHeaders()
	}
	return nil
}

func (n *consoleNode) Hold(ctx context.Context, size int) (func(), error) {
	hold, err := OriginOf(ctx).Account.Work(size)
	return hold.Release, err
}

func (n *consoleNode) Waste(ctx context.Context, size int) {
	if c, ok := OriginOf(ctx).Conn.(*port.Conn); ok {
		c.Account().Waste(size)
		_ = c.Pause() // If the connection is closed, the response fails by itself.
	}
}
