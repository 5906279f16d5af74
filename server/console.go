package server

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/budget"
	"github.com/switchyard-dev/switchyard/internal/console"
	"github.com/switchyard-dev/switchyard/internal/port"
)

// ConsoleURL returns the address of the web console's first page, or "" if the console is off.
func (s *Server) ConsoleURL() string {
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	switch c := s.config.Console; {
	case c.Shared:
		return scheme + s.AdminAddr() + console.Root
	case c.Listen != "":
		return scheme + s.listeners[len(s.listeners)-1].Addr().String() + console.Root
	}
	return ""
}

// newConsole returns the web console, or nil if it is off.
func (s *Server) newConsole(g gate, logger *slog.Logger) (*console.Console, error) {
	if s.ConsoleURL() == "" {
		return nil, nil
	}
	node := &consoleNode{gate: g, methods: map[string]consoleMethod{}, logger: logger}
	r := registerAPI(node, s.frontend, g, logger)
	g.register(r)
	s.registerOperators(r)
	c := s.config
	o := console.Options{
		Node: node, Logger: logger, Name: c.Cluster.ID, Address: s.Addr(), PayloadBytes: c.Limits.PayloadBytes,
		Certified: c.TLS.CA != "" && !c.Access.CertificateOptional,
		Data:      c.DataDir, Durability: "synced before every answer",
	}
	o.Local = !slices.ContainsFunc(s.listeners, func(l *listener) bool { return !IsLoopback(l.Addr().String()) })
	if c.Advertise != "" {
		o.Address = c.Advertise
	}
	if s.tls != nil {
		o.Address = "https://" + o.Address
	}
	if o.Address != DefaultListen {
		o.Flags = " --address " + o.Address
	}
	if c.Memory {
		o.Data, o.Durability = "in memory", "lost when the server stops"
	} else if c.Durability == DurabilityInterval {
		o.Durability = fmt.Sprintf("synced every %v", c.SyncInterval)
	}
	if issuer := c.Access.OIDC; issuer.Issuer != "" && c.Console.URL != "" {
		o.OIDC = &console.OIDC{
			Issuer: issuer.Issuer, ClientID: issuer.Audience, Origin: c.Console.origin(), Scopes: c.Console.Scopes,
			Client: &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}},
		}
		if file := c.Console.ClientSecretFile; file != "" {
			secret, err := os.ReadFile(file)
			if err != nil {
				return nil, fmt.Errorf("console.client_secret_file: %w", err)
			}
			o.OIDC.ClientSecret = strings.TrimSpace(string(secret))
		}
	}
	return console.New(o)
}

// withConsole serves the console where it is configured. Its own address serves nothing else, because that counts as
// an admin address.
func withConsole(next http.Handler, o httpOptions) http.Handler {
	if o.console == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l := originOf(r.Context()).listener
		if l.console || l.admin && o.config.Console.Shared && (r.URL.Path == "/" || strings.HasPrefix(r.URL.Path+"/", console.Root)) {
			o.console.ServeHTTP(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	})
}

// turnAway closes the connections of a listener until that is closed itself.
func turnAway(l net.Listener) error {
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		c.Close()
	}
}

// consoleNode is a fourth protocol beside gRPC, HTTP and link: the console's calls pass the same guards as theirs.
type consoleNode struct {
	gate    gate
	methods map[string]consoleMethod // by full name
	logger  *slog.Logger
}

type consoleMethod struct {
	service any
	// It has one of these.
	handler grpc.MethodHandler
	stream  grpc.StreamHandler
}

// RegisterService implements grpc.ServiceRegistrar.
func (n *consoleNode) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for _, m := range desc.Methods {
		n.methods["/"+desc.ServiceName+"/"+m.MethodName] = consoleMethod{service: impl, handler: m.Handler}
	}
	for _, s := range desc.Streams {
		n.methods["/"+desc.ServiceName+"/"+s.StreamName] = consoleMethod{service: impl, stream: s.Handler}
	}
}

// Invoke implements console.Node.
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

// Stream implements console.Node.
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
	who, _ := n.gate.identify(ctx)
	n.gate.auditCall(ctx, who, path.Base(method), req)(err) // Of a task, the log takes only the ID and the kind.
}

// Identify implements console.Node.
func (n *consoleNode) Identify(ctx context.Context) (*access.Identity, error) {
	return n.gate.identify(ctx)
}

// Audit implements console.Node.
func (n *consoleNode) Audit(ctx context.Context, who *access.Identity, what string, about proto.Message, err error) {
	n.gate.auditCall(ctx, who, what, about)(err)
}

// Receive implements console.Node.
func (n *consoleNode) Receive(ctx context.Context, size int, read func() error) (err error) {
	from := originOf(ctx)
	if size > 0 {
		var transfer budget.Hold
		if transfer, err = from.account.Receive(size); err != nil {
			return err
		}
		defer transfer.Release()
	}
	if err := read(); err != nil {
		return err
	}
	if c, ok := from.conn.(*port.Conn); ok {
		c.KeepHeaders()
	}
	return nil
}

// Hold implements console.Node.
func (n *consoleNode) Hold(ctx context.Context, size int) (func(), error) {
	hold, err := originOf(ctx).account.Work(size)
	return hold.Release, err
}

// Waste implements console.Node.
func (n *consoleNode) Waste(ctx context.Context, size int) {
	if c, ok := originOf(ctx).conn.(*port.Conn); ok {
		c.Account().Waste(size)
		_ = c.Pause() // If the connection is closed, the response fails by itself.
	}
}
