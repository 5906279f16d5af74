package gateway

import (
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"

	"github.com/switchyard-dev/switchyard/internal/console"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

// Options has what the servers of all protocols are built from.
type Options struct {
	Frontend *frontend.Frontend
	Gate     Gate
	Logger   *slog.Logger
	// Operators registers the services for operators.
	Operators func(grpc.ServiceRegistrar)
	// Health answers gRPC health checks.
	Health *health.Server
	// Hosts are the names by which browsers may reach a node that has neither TLS nor credentials.
	Hosts []string
	// TransferTimeout is how long an HTTP client may take to send a request.
	TransferTimeout time.Duration
	// Console is nil if the console is off. ConsoleOnAdmin serves it on the admin address.
	Console        *console.Console
	ConsoleOnAdmin bool
}
