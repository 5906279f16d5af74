package main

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

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/certs"
)

// dial creates a client without connecting.
func (a *app) dial(opts ...switchyard.DialOption) (*switchyard.Client, error) {
	return a.dialAt(a.address, opts...)
}

// dialAt is dial for any address of the server. They all use TLS if --address does.
func (a *app) dialAt(address string, opts ...switchyard.DialOption) (*switchyard.Client, error) {
	secure := strings.Contains(address+a.address, "https://")
	address = strings.ReplaceAll(address, "https://", "")
	opts = append([]switchyard.DialOption{switchyard.WithNamespace(a.namespace), switchyard.WithTimeout(a.timeout), switchyard.WithLogger(nil)}, opts...)
	if secure || a.ca != "" || a.cert != "" {
		source, err := a.tlsSource()
		if err != nil {
			return nil, &exitError{code: exitUsage, err: err}
		}
		opts = append(opts, switchyard.WithTLSSource(source))
	}
	if a.apiKey != "" {
		opts = append(opts, switchyard.WithAPIKey(a.apiKey))
	}
	client, err := switchyard.Dial(address, opts...)
	if err != nil {
		return nil, &exitError{code: exitUsage, err: err}
	}
	return client, nil
}

// tlsSource follows the files that the flags name, since a worker may outlive its certificates. Without --ca, the
// system's authorities decide.
func (a *app) tlsSource() (func() *tls.Config, error) {
	if (a.cert == "") != (a.key == "") {
		return nil, errors.New("--client-cert and --client-key must be used together")
	}
	logger := slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	source, err := certs.Open(certs.Files{Cert: a.cert, Key: a.key, CA: a.ca}, logger)
	if err != nil {
		return nil, fmt.Errorf("cannot load the TLS certificates: %w", err)
	}
	return func() *tls.Config { return source.Client(tls.VersionTLS12) }, nil
}

// certificateProblem returns why the server rejects this client's certificate, if it does. With TLS 1.3 the rejection comes after
// the client's handshake, and gRPC reports only the next failed write. So this connects again and only reads.
func (a *app) certificateProblem() string {
	source, err := a.tlsSource()
	if err != nil || !strings.Contains(a.address, "https://") && a.ca == "" && a.cert == "" {
		return ""
	}
	address, _, _ := strings.Cut(strings.TrimPrefix(a.address, "https://"), ",")
	deadline := time.Now().Add(min(a.timeout, certificateProbeTime))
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
func (a *app) reach(parent context.Context, client *switchyard.Client) error {
	ctx, cancel := context.WithTimeout(parent, a.timeout)
	defer cancel()
	health, err := healthpb.NewHealthClient(client.Conn()).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(false))
	if err != nil || health.GetStatus() == healthpb.HealthCheckResponse_SERVING {
		return err
	}
	// Other reasons for not being ready are usually brief.
	_, err = client.QueueService().ListQueues(ctx, &v1.ListQueuesRequest{Namespace: a.namespace, PageSize: 1})
	if reason.Of(err) == reason.NoMajority {
		return err
	}
	return nil
}

// conn holds the generated clients. Commands use them to show exactly what the server sent, and to fail fast if it is down.
type conn struct {
	queues     v1.QueueServiceClient
	tasks      v1.TaskServiceClient
	namespaces v1.NamespaceServiceClient
}

// failFast makes calls fail at once when no server answers.
var failFast = grpc.WithDefaultCallOptions(grpc.WaitForReady(false))

func (a *app) withConn(fn func(*conn) error) error {
	client, err := a.dial(switchyard.WithGRPC(failFast))
	if err != nil {
		return err
	}
	defer client.Close()
	return fn(&conn{queues: client.QueueService(), tasks: client.TaskService(), namespaces: v1.NewNamespaceServiceClient(client.Conn())})
}

// call opens a connection for one call, with the deadline that calls have.
func (a *app) call(parent context.Context, fn func(context.Context, *conn) error) error {
	ctx, cancel := context.WithTimeout(parent, a.timeout)
	defer cancel()
	return a.withConn(func(c *conn) error { return fn(ctx, c) })
}
