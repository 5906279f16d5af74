package switchyardtest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/frontend"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/server"
)

// Server is a running server for one test.
type Server struct {
	// Client is connected to the server until the test ends.
	Client *switchyard.Client
	// Addr is where the server accepts other clients, over gRPC and HTTP.
	Addr string

	clock *testclock.Clock
	spy   spy
}

// Option is an option of Start.
type Option func(*options)

type options struct {
	config server.Config
	dial   []switchyard.DialOption
	start  *time.Time
}

// WithConfig changes the configuration of the server, such as its limits. It must remain a single node in memory.
func WithConfig(change func(*server.Config)) Option {
	return func(o *options) { change(&o.config) }
}

// WithDialOptions sets the options of Server.Client, such as its namespace or middleware.
func WithDialOptions(opts ...switchyard.DialOption) Option {
	return func(o *options) { o.dial = append(o.dial, opts...) }
}

// WithClockStart starts the server's clock at the given time instead of now, for a program that has a fake clock of its own.
// The year must be from 1980 to 2100.
func WithClockStart(at time.Time) Option {
	return func(o *options) { o.start = &at }
}

// Start starts a server on a free loopback port, and stops it when the test ends. Its warnings go to the test's log.
func Start(t testing.TB, opts ...Option) *Server {
	t.Helper()
	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	o := options{config: smallConfig(), dial: []switchyard.DialOption{switchyard.WithLogger(logger)}}
	for _, opt := range opts {
		opt(&o)
	}
	s := &Server{clock: new(testclock.Clock)}
	if o.start != nil {
		clock, err := testclock.StartingAt(*o.start)
		must(t, err, "start the server")
		s.clock = clock
	}
	made, err := serverhook.New(context.Background(), o.config, logger, serverhook.Options{Development: true, Clock: s.clock, Around: func(b frontend.Backend) frontend.Backend {
		s.spy.Backend, s.spy.clock = b, s.clock
		return &s.spy
	}})
	must(t, err, "start the server")
	node := made.(*server.Server)
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error, 1)
	go func() { stopped <- node.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-stopped; err != nil {
			t.Errorf("switchyardtest: the server failed: %v", err)
		}
	})
	s.Addr = node.Addr()
	s.Client, err = switchyard.Dial(s.Addr, o.dial...)
	must(t, err, "connect to the server")
	t.Cleanup(func() { _ = s.Client.Close() })
	return s
}

// smallConfig has few buckets and a small memtable, since a test suite starts many servers.
func smallConfig() server.Config {
	c := server.DefaultConfig()
	c.Listen, c.Admin.Shared, c.Memory = "127.0.0.1:0", true, true
	c.BucketCount, c.Storage.MemtableBytes = 4, 4<<20
	return c
}

// Now returns the server's time: that of its start, plus the time since then and all advances so far.
func (s *Server) Now() time.Time { return s.clock.Now() }

// Advance moves the server's clock forward, and returns when the server has done what is then due: delayed tasks and
// retries are ready, leases and times to live have expired, schedules have fired, and what is too old is gone. It runs no
// handler.
//
// The clock jumps, as for a server that was paused, and then keeps running. The time of this process does not change, so
// compute a RunAt from Now.
func (s *Server) Advance(t testing.TB, d time.Duration) {
	t.Helper()
	_, err := v1.NewServerServiceClient(s.Client.Conn()).AdvanceClock(t.Context(), &v1.AdvanceClockRequest{By: durationpb.New(d)})
	must(t, err, "advance the clock")
}

func must(t testing.TB, err error, what string) {
	t.Helper()
	if err != nil {
		t.Fatalf("switchyardtest: cannot %s: %v", what, err)
	}
}
