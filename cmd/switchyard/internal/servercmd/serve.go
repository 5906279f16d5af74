package servercmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/outboxcmd"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/server"
)

func NewDevCommand(a *cli.App) *cobra.Command {
	var flags server.Config
	var addressFile, outboxURL string
	var testClock, withParent bool
	var clockStart time.Time
	var postgres cli.PostgresFlags
	c := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development server",
		Long: `Run a server with all roles in one process. It listens on the loopback address
and stores its data in ./switchyard-data, or with --postgres-url in PostgreSQL.
In a data directory that it has created, ended tasks are kept for 7 days.

The environment variables of "switchyard server" (SWITCHYARD_DATA_DIR,
SWITCHYARD_LOG_LEVEL, …) apply too, but flags override them. Ctrl-C shuts the
server down gracefully. A second Ctrl-C stops it immediately.

For test suites, --test-clock lets "switchyard clock --advance" and
POST /v1/clock:advance skip time, and --exit-with-parent leaves no server behind
when the suite is killed.`,
		Example: `  switchyard dev
  switchyard dev --data /var/tmp/queue --listen 127.0.0.1:9000
  switchyard dev --memory --listen 127.0.0.1:0 --address-file addr.txt
  switchyard dev --postgres-url postgres://localhost/switchyard
  switchyard dev --test-clock --exit-with-parent`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := notForServers(c, "use --listen to choose where this server listens"); err != nil {
				return err
			}
			cfg, err := server.LoadConfig("", append(devEnviron(), postgres...))
			if err != nil {
				return cli.UsageOf(c, err)
			}
			// A flag that was not given must not hide a variable of the environment behind its default.
			for name, set := range map[string]func(){
				"listen":        func() { cfg.Listen = flags.Listen },
				"data":          func() { cfg.DataDir = flags.DataDir },
				"memory":        func() { cfg.Memory = flags.Memory },
				"pprof":         func() { cfg.Pprof = flags.Pprof },
				"durability":    func() { cfg.Durability = flags.Durability },
				"sync-interval": func() { cfg.SyncInterval = flags.SyncInterval },
				"log-level":     func() { cfg.Log.Level = flags.Log.Level },

				"allow-anonymous": func() { cfg.Access.AllowAnonymous = flags.Access.AllowAnonymous },
			} {
				if c.Flags().Changed(name) {
					set()
				}
			}
			a.WarnUnused(c, cfg.Memory && !testClock, "in memory", "data")
			a.WarnUnused(c, cfg.Memory || testClock, "in memory", "durability", "sync-interval")
			a.WarnUnused(c, !cfg.Memory && !testClock && cfg.Durability != server.DurabilityInterval, "without --durability interval", "sync-interval")
			test := serverhook.Options{Development: true}
			if testClock {
				if c.Flags().Changed("data") || c.Flags().Changed("memory") && !flags.Memory {
					return cli.UsageOf(c, errors.New("--test-clock keeps all data in memory, because the clock would go back at a restart"))
				}
				cfg.Memory, test.Clock = true, new(testclock.Clock)
			}
			if c.Flags().Changed("clock-start") {
				if !testClock {
					return cli.UsageOf(c, errors.New("--clock-start needs --test-clock"))
				}
				test.Clock, err = testclock.StartingAt(clockStart)
				if err != nil {
					return cli.UsageOf(c, fmt.Errorf("--clock-start: %w", err))
				}
			}
			if cfg.Admin.Listen == "" && server.IsLoopback(cfg.Listen) {
				cfg.Admin.Shared = true
			}
			cfg.Console.Shared = cfg.Console.Listen == ""
			if err := cfg.Validate(); err != nil {
				return cli.UsageOf(c, err)
			}
			how := serving{addressFile: addressFile, banner: devBanner, test: test, withParent: withParent}
			if devKeepsTasks(cfg) {
				cfg.Matching.KeepCompleted = devKeepCompleted
				how.keepsTasks = true
			}
			// SWITCHYARD_OUTBOX_URL does not count, since a test's server would take away the tasks of a real one.
			if c.Flags().Changed("outbox-url") {
				if how.beside, err = outboxcmd.ForDev(c.Context(), a, outboxURL); err != nil {
					return err
				}
			}
			return serve(c.Context(), a, cfg, how)
		},
	}
	postgres.Bind(c)
	def := server.DefaultConfig()
	f := c.Flags()
	f.StringVar(&flags.Listen, "listen", def.Listen, "`HOST:PORT` to listen on; port 0 picks a free port")
	f.StringVar(&flags.DataDir, "data", def.DataDir, "data `DIR`, created if it does not exist")
	f.BoolVar(&flags.Memory, "memory", false, "keep all data in memory and lose it on exit")
	f.Var(cli.NewChoice(&flags.Durability, server.DurabilityFsync, server.DurabilityInterval), "durability", "when writes are synced: fsync (before they are acknowledged) or interval (every --sync-interval)")
	f.DurationVar(&flags.SyncInterval, "sync-interval", def.SyncInterval, "time between syncs with --durability interval")
	f.BoolVar(&flags.Access.AllowAnonymous, "allow-anonymous", false, "give other machines full access while there is no API key")
	f.BoolVar(&flags.Pprof, "pprof", false, "serve /debug/pprof")
	flags.Log.Level = "warn"
	f.Var(&cli.Choice{Value: &flags.Log.Level, Allowed: []string{"debug", "info", "audit", "warn", "error"}}, "log-level", "debug, info, audit, warn or error")
	f.StringVar(&addressFile, "address-file", "", "write the address to this `FILE` once the server accepts calls (for scripts)")
	f.StringVar(&outboxURL, "outbox-url", "", "create the outbox in the application's PostgreSQL database at this `URL`, and relay its tasks")
	f.BoolVar(&testClock, "test-clock", false, "let tests advance the clock; implies --memory")
	f.Var(cli.TimeFlag{At: &clockStart}, "clock-start", "start the test clock at this `TIME`, instead of now")
	f.BoolVar(&withParent, "exit-with-parent", false, "shut down when the process that started this one ends, even if it is killed")
	return c
}

func stopWithParent(ctx context.Context, a *cli.App, stop func()) {
	err := awaitParent(ctx)
	if err == nil {
		stop()
	} else if ctx.Err() == nil {
		fmt.Fprintln(a.Stderr, "cannot watch the parent process, so the server will outlive it:", err)
	}
}

// notForServers refuses the global flags of clients, which would have no effect on a server.
func notForServers(c *cobra.Command, instead string) error {
	for _, name := range []string{"address", "admin-address", "profile", "namespace", "timeout", "output"} {
		if !c.Flags().Changed(name) {
			continue
		}
		if name != "address" {
			instead = "servers do not use it"
		}
		return cli.UsageOf(c, fmt.Errorf("--%s is for clients; %s", name, instead))
	}
	return nil
}

// devEnviron returns the environment, preceded by dev's defaults.
func devEnviron() []string {
	return append([]string{"SWITCHYARD_LOG_LEVEL=warn"}, os.Environ()...)
}

func NewServerCommand(a *cli.App) *cobra.Command {
	var config, addressFile string
	var postgres cli.PostgresFlags
	c := &cobra.Command{
		Use:   "server",
		Short: "Run a server with a configuration file",
		Long: `Run a server. The configuration file overrides the defaults, and environment
variables override the file. The variable of a setting is SWITCHYARD_ and its
name in capitals, with underscores for dots: log.level is SWITCHYARD_LOG_LEVEL.
Flags override both. docs/configuration.md lists all settings.`,
		Example: `  switchyard server --config /etc/switchyard.yaml
  SWITCHYARD_DATA_DIR=/var/lib/switchyard switchyard server`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := notForServers(c, "set listen in the configuration to choose where this server listens"); err != nil {
				return err
			}
			environ := append(os.Environ(), postgres...)
			cfg, err := server.LoadConfig(config, environ)
			if err != nil {
				return &cli.ExitError{Code: cli.ExitUsage, Err: err}
			}
			return serve(c.Context(), a, cfg, serving{configFile: config, environ: environ, addressFile: addressFile})
		},
	}
	postgres.Bind(c)
	c.Flags().StringVar(&config, "config", "", "configuration `FILE` (YAML)")
	c.Flags().StringVar(&addressFile, "address-file", "", "write the address to this `FILE` once the server accepts calls (for scripts)")
	return c
}

// readyInterval is how often a starting server is checked for readiness.
const readyInterval = 2 * time.Millisecond

// serving is how a server is run, apart from its configuration.
type serving struct {
	configFile, addressFile string
	// environ overrides configFile when that is reloaded.
	environ []string
	// banner, if set, is called once the server is ready.
	banner     func(a *cli.App, cfg server.Config, addr, console string)
	test       serverhook.Options
	withParent bool
	keepsTasks bool // see devKeepsTasks
	// beside, if set, runs from then until the server stops.
	beside func(ctx context.Context, addr string, log *slog.Logger)
}

// serve runs a server until it is interrupted.
func serve(parent context.Context, a *cli.App, cfg server.Config, how serving) error {
	logger, err := cfg.NewLogger(a.Stderr)
	if err != nil {
		return err
	}
	for _, warning := range cfg.Warnings(os.Environ()) {
		logger.Warn(warning)
	}
	limitHeap(cfg, logger)
	cli.PaceCollections()
	ctx, now, stop := cli.Interrupts(parent)
	defer stop()
	ctx, shutDown := context.WithCancel(ctx)
	defer shutDown()
	if how.withParent {
		go stopWithParent(ctx, a, shutDown)
	}
	// A SIGHUP during the start waits here. Without a file, the signal keeps its usual meaning.
	hangups := make(chan os.Signal, 1)
	if how.configFile != "" {
		signal.Notify(hangups, syscall.SIGHUP)
		defer signal.Stop(hangups)
	}
	started, done := make(chan *server.Server, 1), make(chan error, 1)
	go func() {
		made, err := serverhook.New(ctx, cfg, logger, how.test) // may take a while: it recovers the data
		if ctx.Err() != nil && errors.Is(err, context.Canceled) {
			done <- nil
			return
		}
		if err != nil {
			done <- serverProblem(cfg, err)
			return
		}
		s := made.(*server.Server)
		if how.configFile != "" {
			s.SetConfigSource(func() (server.Config, error) { return server.LoadConfig(how.configFile, how.environ) })
			go reloadOn(ctx, hangups, s)
		}
		started <- s
		done <- serverProblem(cfg, s.Run(ctx))
	}()

	tick := time.NewTicker(readyInterval)
	defer tick.Stop()
	var s *server.Server
	for {
		select {
		case err := <-done:
			return err
		case <-now.Done():
			return cli.Exitf(cli.ExitInterrupted, "stopped immediately")
		case s = <-started:
		case <-tick.C:
		}
		if s == nil || (s.Ready() != nil && !s.AwaitsRestore()) {
			continue
		}
		tick.Stop()
		addr, console := s.Addr(), s.ConsoleURL()
		s = nil // it is announced once
		if how.keepsTasks {
			if err := markKeepingTasks(cfg.DataDir); err != nil {
				logger.Warn("ended tasks will not be kept after a restart", "err", err)
			}
		}
		if how.addressFile != "" {
			if err := cli.WriteWhole(how.addressFile, addr+"\n", 0o644); err != nil {
				stop()
				return errors.Join(err, <-done)
			}
			defer os.Remove(how.addressFile)
		}
		if how.banner != nil {
			how.banner(a, cfg, addr, console)
		}
		if how.beside != nil {
			defer runBeside(ctx, func(ctx context.Context) { how.beside(ctx, addr, logger) })()
		}
	}
}

// runBeside starts a function. stop cancels it, and gives it a second to return.
func runBeside(ctx context.Context, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		run(ctx)
	}()
	return func() {
		cancel()
		select {
		case <-done:
		case <-time.After(time.Second):
		}
	}
}

func reloadOn(ctx context.Context, signals <-chan os.Signal, s *server.Server) {
	for {
		select {
		case <-signals:
			_, _ = s.Reload() // it logs the outcome
		case <-ctx.Done():
			return
		}
	}
}

// serverProblem adds advice and an exit code to a server's fatal error.
func serverProblem(cfg server.Config, err error) error {
	code := cli.ExitFailed
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EADDRINUSE):
		err = fmt.Errorf("%w; another server may be using this address; stop it, or choose another one with --listen or the listen setting", err)
	// Drop the wrapping errors, which only repeat this one.
	case errors.Is(err, syscall.ENOSPC):
		code = cli.ExitStore
		full := &raftengine.FullDiskError{Dir: cfg.DataDir}
		errors.As(err, &full)
		err = full
	case reason.Of(err) == reason.StorageFailed:
		code = cli.ExitStore
		if !cfg.Memory && cfg.DatabaseName() == "" {
			err = fmt.Errorf("%w; check the data with: switchyard check %s", err, cfg.DataDir)
		}
	}
	return &cli.ExitError{Code: code, Err: err}
}

func devBanner(a *cli.App, cfg server.Config, addr, console string) {
	data := "in memory (lost when the server stops)"
	if name := cfg.DatabaseName(); name != "" {
		data = name
	} else if !cfg.Memory {
		data = cfg.DataDir
		if cfg.Durability == server.DurabilityInterval {
			data += fmt.Sprintf("  (log synced every %v)", cfg.SyncInterval)
		} else {
			data += "  (every write is synced)"
		}
	}
	elsewhere := ""
	if addr != server.DefaultListen {
		elsewhere = " --address " + addr
	}
	fmt.Fprintf(a.Stdout, `Switchyard is running.

  Console  %s
  Address  %s  (gRPC and HTTP)
  Data     %s
  Metrics  http://%s/metrics

Try in another terminal:

  switchyard%s add hello world
  switchyard%s work hello -- cat
  switchyard%s queue list

Press Ctrl-C to stop.
`, console, addr, data, addr, elsewhere, elsewhere, elsewhere)
}
