package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// dial creates a client without connecting.
func (a *App) dial(opts ...switchyard.DialOption) (*switchyard.Client, error) {
	return a.dialAt(a.Address, opts...)
}

// dialAt is like dial for any of the server's addresses. All use TLS if --address does.
func (a *App) dialAt(address string, opts ...switchyard.DialOption) (*switchyard.Client, error) {
	secure := strings.Contains(address+a.Address, "https://")
	address = strings.ReplaceAll(address, "https://", "")
	opts = append([]switchyard.DialOption{switchyard.WithNamespace(a.Namespace), switchyard.WithTimeout(a.Timeout), switchyard.WithLogger(nil)}, opts...)
	if secure || a.ca != "" || a.Cert != "" {
		source, err := a.tlsSource()
		if err != nil {
			return nil, &ExitError{Code: ExitUsage, Err: err}
		}
		opts = append(opts, switchyard.WithTLSSource(source))
	}
	opts = append(opts, a.keyOptions()...)
	if a.encryption != nil {
		opts = append(opts, switchyard.WithValueCodecs(a.encryption))
	}
	if a.encodeTexts {
		opts = append(opts, switchyard.WithEncodedLogsAndErrors())
	}
	client, err := switchyard.Dial(address, opts...)
	if err != nil {
		return nil, &ExitError{Code: ExitUsage, Err: err}
	}
	return client, nil
}

// tlsSource follows the files that the flags name, since a worker may outlive its certificates. Without --ca, the
// system's authorities decide.
func (a *App) tlsSource() (func() *tls.Config, error) {
	if (a.Cert == "") != (a.key == "") {
		return nil, errors.New("--client-cert and --client-key must be used together")
	}
	logger := slog.New(slog.NewTextHandler(a.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	source, err := certs.Open(certs.Files{Cert: a.Cert, Key: a.key, CA: a.ca}, logger)
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS certificates: %w", err)
	}
	return func() *tls.Config { return source.Client(tls.VersionTLS12) }, nil
}

// certificateProblem returns why the server rejects this client's certificate, if it does. With TLS 1.3 the rejection comes after
// the client's handshake, and gRPC reports only the next failed write. So this connects again and only reads.
func (a *App) certificateProblem() string {
	source, err := a.tlsSource()
	if err != nil || !strings.Contains(a.Address, "https://") && a.ca == "" && a.Cert == "" {
		return ""
	}
	address, _, _ := strings.Cut(strings.TrimPrefix(a.Address, "https://"), ",")
	deadline := time.Now().Add(min(a.Timeout, certificateProbeTime))
	c, err := tls.DialWithDialer(&net.Dialer{Deadline: deadline}, "tcp", address, source())
	if err == nil {
		defer c.Close()
		_ = c.SetDeadline(deadline)
		_, err = c.Read(make([]byte, 1))
	}
	// crypto/tls has no type for the alerts that it receives.
	if op := (*net.OpError)(nil); !errors.As(err, &op) || op.Op != "remote error" {
		return ""
	}
	return fmt.Sprintf("it refused the TLS connection (%v); use --client-cert and --client-key with a valid certificate from its CA", errors.Unwrap(err))
}

// certificateProbeTime bounds how long certificateProblem delays an error message.
const certificateProbeTime = 5 * time.Second

// reach returns an error at once when no server answers at the address, or when
// most of its store is missing. The client itself would wait.
func (a *App) reach(parent context.Context, client *switchyard.Client) error {
	ctx, cancel := context.WithTimeout(parent, a.Timeout)
	defer cancel()
	health, err := healthpb.NewHealthClient(client.Conn()).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(false))
	if err != nil || health.GetStatus() == healthpb.HealthCheckResponse_SERVING {
		return err
	}
	// Other reasons for not being ready are usually brief.
	_, err = client.QueueService().ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.Namespace, PageSize: 1})
	if reason.Of(err) == reason.NoMajority {
		return err
	}
	return nil
}

// Conn holds the generated clients. Commands use them to show exactly what the server sent, and to fail fast if it is down.
type Conn struct {
	Queues     v1.QueueServiceClient
	Tasks      v1.TaskServiceClient
	Namespaces v1.NamespaceServiceClient
	Schedules  v1.ScheduleServiceClient
}

// FailFast makes calls fail at once when no server answers.
var FailFast = grpc.WithDefaultCallOptions(grpc.WaitForReady(false))

// withPublic opens a connection to the public address.
func (a *App) withPublic(fn func(grpc.ClientConnInterface) error) error {
	client, err := a.dial(switchyard.WithGRPC(FailFast))
	if err != nil {
		return err
	}
	defer client.Close()
	if a.encryption != nil {
		return fn(valueConn{client.Conn(), valuecodec.Chain{a.encryption}, a.Stderr})
	}
	return fn(client.Conn())
}

func (a *App) WithConn(fn func(*Conn) error) error {
	return a.withPublic(func(c grpc.ClientConnInterface) error {
		return fn(&Conn{v1.NewQueueServiceClient(c), v1.NewTaskServiceClient(c), v1.NewNamespaceServiceClient(c), v1.NewScheduleServiceClient(c)})
	})
}

// Call opens a connection for one call, with the deadline that calls have.
func (a *App) Call(parent context.Context, fn func(context.Context, *Conn) error) error {
	ctx, cancel := context.WithTimeout(parent, a.Timeout)
	defer cancel()
	return a.WithConn(func(c *Conn) error { return fn(ctx, c) })
}

// PageSize is the number of items to request per page.
const PageSize = 1000

// Connect returns a client once a server has answered.
func (a *App) Connect(ctx context.Context, opts ...switchyard.DialOption) (*switchyard.Client, error) {
	client, err := a.dial(opts...)
	if err != nil {
		return nil, err
	}
	if err := a.reach(ctx, client); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

// ConnectWorker returns the client of a worker, which waits for its server. A batch job reports a wrong address at its start
// instead, unless anybody has answered: that may be a proxy, or a server that waits for its store.
func (a *App) ConnectWorker(ctx context.Context, batch bool) (*switchyard.Client, error) {
	client, err := a.dial()
	if err != nil || !batch {
		return client, err
	}
	var answered peer.Peer
	call, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	_, err = healthpb.NewHealthClient(client.Conn()).Check(call, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(false), grpc.Peer(&answered))
	if err != nil && answered.Addr == nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

// perCall opens a connection for each call, and limits the call to --timeout.
type perCall struct {
	timeout time.Duration
	open    func(func(grpc.ClientConnInterface) error) error
}

func (p perCall) Invoke(ctx context.Context, method string, req, resp any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	return p.open(func(conn grpc.ClientConnInterface) error { return conn.Invoke(ctx, method, req, resp, opts...) })
}

func (perCall) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("a stream needs a connection that stays open")
}

// Queues returns a client for single calls. Each call opens a connection and is limited by --timeout.
func (a *App) Queues() v1.QueueServiceClient {
	return v1.NewQueueServiceClient(perCall{a.Timeout, a.withPublic})
}

// Tasks is like Queues for the task service.
func (a *App) Tasks() v1.TaskServiceClient {
	return v1.NewTaskServiceClient(perCall{a.Timeout, a.withPublic})
}

// Steps is like Queues for the step service.
func (a *App) Steps() v1.StepServiceClient {
	return v1.NewStepServiceClient(perCall{a.Timeout, a.withPublic})
}

// ServerInfo describes the server. It fails unless the server has the required features.
func (a *App) ServerInfo(ctx context.Context, require ...string) (switchyard.ServerInfo, error) {
	client, err := a.Connect(ctx, switchyard.WithGRPC(FailFast))
	if err != nil {
		return switchyard.ServerInfo{}, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	return client.ServerInfo(ctx, require...)
}

// Require fails unless the server has a feature. An older server would silently ignore the flag that needs it.
func (a *App) Require(ctx context.Context, feature, flag string) error {
	_, err := a.ServerInfo(ctx, feature)
	code, text := a.Explain(err)
	if err == nil || code == ExitUnavailable {
		return err
	}
	return Exitf(code, "cannot use %s: %s", flag, text)
}
