package server

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/access/tokens"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/logthrottle"
	"github.com/switchyard-dev/switchyard/internal/cluster/alerts"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/net/plainhttp"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/store"
)

// watchInterval is how often a node looks at the state of its store.
const watchInterval = 100 * time.Millisecond

// Server is a node.
type Server struct {
	config   Config // as of the start
	logger   *slog.Logger
	core     node.Core
	frontend *frontend.Frontend
	tokens   *tokens.Verifier // nil without an issuer
	audit    *audit.Log
	admits   func() error // see gateway.Gate.Ready
	health   *health.Server
	grpc     *grpc.Server
	link     *link.Server
	http     *plainhttp.Server
	tls      *tls.Config // nil when clients' connections are not encrypted
	registry prometheus.Registerer
	spans    *node.Spans // nil without tracing
	expiry   expiryWatch
	probes   *probes

	alerts      *alerts.Monitor
	credentials *credentialWatch
	factMetrics prometheus.Gatherer

	listeners []*gateway.Listener // the public one, then the admin one and that of the console if they are separate

	current    atomic.Pointer[Config] // as of the last Reload
	reloading  sync.Mutex
	source     func() (Config, error) // guarded by reloading
	rootKeySum [sha256.Size]byte

	status       atomic.Pointer[error]     // why the node was not ready at the last look
	unreadySince atomic.Pointer[time.Time] // nil while it is ready
	stopping     atomic.Bool
	started      atomic.Bool // by Run, or Close instead

	failedStopLimit time.Duration // see the constant of that name; tests set a shorter one
}

// New creates a node: it binds the address, and opens or recovers the store.
// The node starts to answer when Run is called; earlier connections wait for
// it. If Run is never called, call Close.
//
// register, if not nil, adds your own functions to the store; see package
// store. All nodes of a cluster must have the same functions.
func New(config Config, logger *slog.Logger, register ...func(*store.Functions)) (*Server, error) {
	return NewContext(context.Background(), config, logger, register...)
}

// NewContext is like [New], but gives up waiting for PostgreSQL when ctx ends;
// see [PostgresConfig].
func NewContext(ctx context.Context, config Config, logger *slog.Logger, register ...func(*store.Functions)) (*Server, error) {
	return create(ctx, config, logger, serverhook.Options{}, register)
}

func create(ctx context.Context, config Config, logger *slog.Logger, test serverhook.Options, register []func(*store.Functions)) (*Server, error) {
	if err := cmp.Or(config.Validate(), config.refuseUnusedStore()); err != nil {
		return nil, fmt.Errorf("server: %w", err)
	}
	logger = cmp.Or(logger, slog.New(slog.DiscardHandler))
	options, err := config.nodeOptions()
	if err != nil {
		return nil, fmt.Errorf("server: %w", err)
	}
	options.Matching.Clock = test.Clock
	options.Clock = new(clustertime.Clock)
	options.Network = test.Network
	options.Gossip.Transport = test.Gossip
	options.Disk = test.Disk
	options.BeginAt = test.BeginAt
	prepared, err := node.Prepare(options, logger, register, func() error { return rehearse(config) })
	if err != nil {
		return nil, fmt.Errorf("server: %w", err)
	}
	s, err := newServer(config, options.Clock, logger, test, func(reg prometheus.Registerer, spans *node.Spans, waiting func(error)) (node.Core, error) {
		return prepared.Open(ctx, reg, spans, waiting)
	})
	if err != nil {
		return nil, fmt.Errorf("server: %w", err)
	}
	return s, nil
}

// opener opens the core of a node.
type opener func(reg prometheus.Registerer, spans *node.Spans, waiting func(error)) (node.Core, error)

// newServer needs a valid configuration, and a logger. clock is the one that the core keeps at the time of its cluster.
func newServer(config Config, clock *clustertime.Clock, logger *slog.Logger, test serverhook.Options, open opener) (_ *Server, err error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	credentials := newCredentialWatch(clock)
	secure, err := publicTLS(config.TLS, config.Access.CertificateOptional, credentials.sawHandshake, clock, logger)
	if err != nil {
		return nil, err
	}
	network := sockets.OrSystem(test.Network)
	public, err := network.Listen(config.Listen)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s: %w", config.Listen, err)
	}
	listeners := []*gateway.Listener{newListener(public, config, config.Admin.Shared)}
	defer func() {
		if err != nil {
			closeAll(listeners)
		}
	}()
	probes, err := openProbes(network, config.Health.Listen, logger)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			probes.close()
		}
	}()
	spans, err := node.OpenSpans(config.Tracing.Endpoint, config.Node.Name, logger)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			spans.Close()
		}
	}()
	lobby := &lobby{probes: probes, listener: public.(interruptible), tls: secure, private: config.Admin.Health && !config.Admin.Shared, logger: logger}
	core, err := open(registry, spans, lobby.wait)
	lobby.close()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, stopCore(core, config.ShutdownTimeout))
		}
	}()
	if test.Opened != nil {
		test.Opened(core)
	}
	// This comes last, so that its default port is not one that the node needs for its cluster.
	if !config.Admin.Shared {
		admin, err := listenAdmin(network, config, logger)
		if err != nil {
			return nil, err
		}
		listeners = append(listeners, newListener(admin, config, true))
	}
	if address := config.Console.Listen; address != "" {
		l, err := network.Listen(address)
		if err != nil {
			return nil, fmt.Errorf("console.listen: cannot listen on %s: %w", address, err)
		}
		// Its pages make operators' calls for those who have the right.
		own := newListener(l, config, true)
		own.Console, own.Reserved = true, false
		listeners = append(listeners, own)
	}
	s := &Server{
		config: config, logger: logger, core: core, listeners: listeners, tls: secure, registry: registry, spans: spans,
		health: health.NewServer(), probes: probes, failedStopLimit: failedStopLimit, credentials: credentials, factMetrics: factMetrics(core),
	}
	s.current.Store(&config)
	for _, l := range listeners {
		l.Refused = credentials.sawRefusal
	}
	if s.expiry, err = newExpiryWatch(config, registry); err != nil {
		return nil, err
	}
	gate, err := newGate(config, core.Keys(), s.AdminAddr(), clock, logger)
	if err != nil {
		return nil, err
	}
	if backups := core.Backups(); backups != nil {
		gate.Restored = backups.Ready
	}
	root, _ := rootKey(config.Access.RootKeyFile) // the core has reported any error
	s.tokens, s.audit, s.rootKeySum = gate.Tokens, gate.Audit, sha256.Sum256([]byte(root))
	s.admits = gate.Ready
	if err := s.refuseOpen(gate); err != nil {
		return nil, err
	}
	if err := s.openAlerts(gate, test); err != nil {
		return nil, err
	}
	// Clients can cause what is logged from here on.
	logger = logthrottle.New(logger)
	front := frontend.Options{Backend: core, Identify: credentials.around(gate.Identify), AdminOnly: gate.AdminOnly, Audit: gate.AuditCall, Limits: config.Limits, Logger: logger, Registerer: registry}
	if upgrades := core.Upgrades(); upgrades != nil {
		front.Level = upgrades.Gate()
		registry.MustRegister(upgrades.Collectors()...)
	}
	if backups := core.Backups(); backups != nil {
		registry.MustRegister(backups)
		front.StoreID = backups.StoreID
		if config.Restore.Wait {
			backups.Wait()
		}
	}
	if member, ok := core.(*node.Member); ok {
		front.Node = member.Members.Self().Name
	}
	front.ClusterTime = clock
	front.Development = test.Development
	front.Reserved = func(ctx context.Context) bool { return gateway.OriginOf(ctx).Listener.Reserved }
	if quotas := core.Namespaces(); quotas != nil {
		front.Namespaces = quotas
		front.Backend = quotas.Enforce(core, func(ctx context.Context) context.Context { return gateway.OriginOf(ctx).Life })
	}
	front.Backend = spans.Around(front.Backend)
	if test.Around != nil {
		front.Backend = test.Around(front.Backend)
	}
	if test.Clock != nil {
		front.Clock = frontend.TestClock{Clock: test.Clock, CatchUp: core.(*node.Single).Table.CatchUp}
	}
	s.frontend, err = frontend.New(front)
	if err != nil {
		return nil, err
	}
	o := gateway.Options{
		Frontend: s.frontend, Gate: gate, Logger: logger, Operators: s.registerOperators, Health: s.health,
		Hosts: config.hosts(), TransferTimeout: config.Connections.TransferTimeout, ConsoleOnAdmin: config.Console.Shared,
	}
	if o.Console, err = s.newConsole(o, test.Clock); err != nil {
		return nil, err
	}
	if s.http, err = gateway.NewHTTPServer(o, s.pages(o, registry)); err != nil {
		return nil, err
	}
	if o.Console != nil {
		s.http.RegisterOnShutdown(o.Console.Close)
	}
	// Nothing may fail after this, because the gRPC server has goroutines from the start.
	s.grpc, s.link = gateway.NewGRPCServer(o), gateway.NewLinkServer(o)
	s.look()
	registry.MustRegister(s.ownMetrics()...)
	s.answerNeighbours()
	return s, nil
}

// AwaitsRestore reports whether the node runs, but refuses clients until a backup is restored; see RestoreConfig.
func (s *Server) AwaitsRestore() bool {
	backups := s.core.Backups()
	return backups != nil && backups.AwaitsRestore()
}

// stopCore stops a core within timeout, or minStopTime if that is longer.
func stopCore(c node.Core, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), max(timeout, minStopTime))
	defer cancel()
	return c.Stop(ctx)
}

// Ready returns nil if a load balancer should send calls to the node, or else
// the reason why not. When the node becomes ready again, there is a delay of a
// fraction of a second.
func (s *Server) Ready() error {
	if s.stopping.Load() {
		return errStopping
	}
	if err := s.core.Status(); err != nil {
		return err
	}
	return *s.status.Load()
}

var errNoFrontend = reason.New(codes.Unavailable, reason.NotReady, nil,
	"this node does not have the frontend role; connect to a node that has it")

var errStopping = reason.New(codes.Unavailable, reason.ShuttingDown, nil, "the node is shutting down")

// Close closes a node for which Run was never called. After Run, it has no
// effect.
func (s *Server) Close() error {
	if s.started.Swap(true) {
		return nil
	}
	defer s.probes.close()
	defer s.spans.Close()
	s.grpc.Stop()
	return errors.Join(closeAll(s.listeners), stopCore(s.core, s.config.ShutdownTimeout))
}

// Run serves calls until ctx ends or serving fails, and then stops the node. It
// accepts no more connections, ends waiting polls, lets calls in progress
// finish, releases leases that were not delivered, and flushes and closes the
// store. Calls in progress get shutdown_timeout before they are cancelled, and
// closing the store may take as long again. After a clean stop, Run returns
// nil. It can be called only once.
//
// If the store fails, Run stops the node quickly and returns an error with the
// reason STORAGE_FAILED. Only a new process can determine what is really on the
// disk. If the disk does not respond, Run returns although parts of the node
// are still running. The process should then exit.
func (s *Server) Run(ctx context.Context) error {
	if s.started.Swap(true) {
		return errors.New("server: Run was called twice, or after Close")
	}
	defer s.probes.close()
	memory, stopWatching := s.watchMemory()
	defer stopWatching()
	ports, err := s.openPorts(memory)
	if err != nil {
		s.grpc.Stop()
		return fmt.Errorf("server: %w", err)
	}
	if s.tokens != nil {
		follow, stop := context.WithCancel(ctx)
		var following sync.WaitGroup
		following.Go(func() { s.tokens.Follow(follow) })
		defer following.Wait()
		defer stop()
	}
	// Each port has three servers. There is room for all of their results, so none blocks if the stop is given up.
	ended := make(chan error, 3*len(ports))
	for i, p := range ports {
		serveGRPC, serveLink := s.grpc.Serve, s.link.Serve
		if s.listeners[i].Console {
			serveGRPC, serveLink = turnAway, turnAway
		}
		go func() { ended <- serveGRPC(p.HTTP2()) }()
		go func() { ended <- serveLink(p.Link()) }()
		go func() { ended <- s.http.Serve(p.HTTP1()) }()
	}
	s.probes.node.Store(s)
	data := []any{"durability", s.config.Durability, "memory", s.config.Memory}
	if s.config.onPostgres() {
		data = []any{"data", s.config.DatabaseName()}
	}
	s.logger.Info("serving", append([]any{"addr", s.Addr(), "admin", s.AdminAddr()}, data...)...)
	if address := s.ConsoleURL(); address != "" {
		s.logger.Info("serving the console", "url", address)
	}

	watch := cadence.Next(watchInterval)
	expiry := time.NewTicker(expiryCheckInterval)
	defer expiry.Stop()
	s.expiry.check(time.Now(), s.logger)
	stopCredentials := inBackground(ctx, func(ctx context.Context) { s.credentials.follow(ctx, s.core.Keys()) })
	defer stopCredentials()
	stopAlerts := inBackground(ctx, s.alerts.Run)
	var failure error
	running := cap(ended)
	for failure == nil && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case err := <-ended:
			running--
			failure = fmt.Errorf("server: a listener stopped unexpectedly: %w", err)
		case now := <-expiry.C:
			s.expiry.check(now, s.logger)
		case <-watch:
			watch = cadence.Next(watchInterval)
			switch err := s.look(); reason.Of(err) {
			case "", reason.NotReady, reason.ShuttingDown:
			default:
				failure = fmt.Errorf("server: stopping the node, which needs a restart to recover: %w", err)
			}
		}
	}
	stopAlerts() // It tells the other nodes, so it comes before the core.
	timeout := s.current.Load().ShutdownTimeout
	limit := 2*timeout + hungTime
	if reason.Of(failure) == reason.StorageFailed {
		timeout, limit = min(timeout, failedStopTime), s.failedStopLimit
	}
	// A write to a stalled disk cannot be cancelled, so the shutdown runs where it can be left behind.
	stopped := make(chan error, 1)
	go func() { stopped <- s.shutdown(ports, ended, running, timeout) }()
	select {
	case err := <-stopped:
		return errors.Join(failure, err)
	case <-time.After(limit):
		return errors.Join(failure, fmt.Errorf("server: the node did not stop within %v; its disk may be stuck", limit))
	}
}

// look reads the core's status, passes it to the frontend and the health check, and returns why the node is not
// ready.
func (s *Server) look() error {
	err := s.core.Status()
	if err == nil && !s.config.has(RoleFrontend) {
		s.frontend.SetUnavailable(errNoFrontend)
	} else {
		s.frontend.SetUnavailable(err)
	}
	if err == nil {
		err = s.core.Ready(time.Now())
	}
	if err == nil && s.config.has(RoleFrontend) {
		err = s.admits()
	}
	if err == nil {
		s.unreadySince.Store(nil)
	} else if s.unreadySince.Load() == nil {
		s.unreadySince.Store(new(time.Now()))
	}
	was := s.status.Swap(&err)
	if red := err != nil; red != (was != nil && *was != nil) {
		if red && reason.Of(err) == reason.NotReady {
			s.logger.Warn("the node is not ready", "err", err)
		} else if red {
			s.logger.Error("the node has stopped accepting calls", "err", err)
		} else {
			s.logger.Info("the node is ready")
		}
	}
	state := healthpb.HealthCheckResponse_SERVING
	if err != nil {
		state = healthpb.HealthCheckResponse_NOT_SERVING
	}
	s.health.SetServingStatus("", state)
	return err
}

// shutdown stops the node. running is the number of servers that have yet to report on ended. Calls in progress and
// the store each get timeout.
func (s *Server) shutdown(ports []*port.Port, ended <-chan error, running int, timeout time.Duration) error {
	begin := time.Now()
	s.stopping.Store(true)
	s.logger.Info("stopping", "calls_in_progress", s.frontend.InFlight())
	s.health.Shutdown()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	err := closeAll(ports)
	s.frontend.Drain()

	graceful := make(chan struct{})
	go func() {
		defer close(graceful)
		var both sync.WaitGroup
		both.Go(s.grpc.GracefulStop)
		both.Go(s.link.GracefulStop)
		both.Wait()
	}()
	if herr := s.http.Shutdown(ctx); herr != nil {
		s.logger.Warn("HTTP calls did not finish in time and are being cancelled", "err", herr)
		s.http.Close()
	}
	select {
	case <-graceful:
	case <-ctx.Done():
		s.logger.Warn("calls did not finish in time and are being cancelled", "calls_in_progress", s.frontend.InFlight())
		// Cancels the calls' contexts; both return when the handlers have.
		go s.grpc.Stop()
		go s.link.Stop()
		select {
		case <-graceful:
		case <-time.After(cutOffTime):
			err = errors.Join(err, errors.New("server: some calls did not end after they were cancelled"))
		}
	}
	for ; running > 0; running-- {
		<-ended
	}
	err = errors.Join(err, stopCore(s.core, timeout))
	s.spans.Close()
	s.logger.Info("stopped", "took", time.Since(begin).Round(time.Millisecond))
	return err
}

const (
	// cutOffTime is how long cancelled calls may take to return.
	cutOffTime = 2 * time.Second
	// minStopTime is the least time that the store gets to stop.
	minStopTime = time.Second
	// hungTime is how far a stop may overrun its timeouts before it is abandoned. A write to a stalled disk cannot be
	// cancelled.
	hungTime = 10 * time.Second
	// failedStopTime replaces shutdown_timeout after the store has failed. There is nothing to save, and other nodes
	// should take over soon.
	failedStopTime = 3 * time.Second
	// failedStopLimit bounds the whole stop in that case. It is shorter than the engine's delay before it panics after
	// some errors, so that the process exits with its own code.
	failedStopLimit = 8 * time.Second
)
