package outboxcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/outbox"
)

func newRelayCommand(a *cli.App) *cobra.Command {
	var from database
	var listen string
	r := new(relay.Relay)
	c := &cobra.Command{
		Use:   "relay",
		Short: "Take committed tasks from a database to the server",
		Long: `Add the tasks in a database's outbox to one namespace, and delete their rows.
The relay's API key needs the right "add", and limits which queues the database
can reach. Run two relays, so that one can fail.

A relay waits for a database or a server that is down. It keeps the rows of a
full or forbidden queue, and serves the other queues meanwhile.`,
		Example: `  switchyard outbox relay --outbox-url postgres://localhost/shop
  switchyard outbox relay -n shop --metrics-listen 127.0.0.1:7489`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if r.KeepMarks < 0 {
				return cli.UsageOf(c, errors.New("--keep-marks must not be negative"))
			}
			if r.DB, err = from.open(c); err != nil {
				return err
			}
			if r.Log = slog.New(slog.NewTextHandler(a.Stderr, nil)); a.JSON() {
				r.Log = slog.New(slog.NewJSONHandler(a.Stderr, nil))
			}
			if listen != "" {
				stop, err := serveMetrics(r, listen)
				if err != nil {
					return fmt.Errorf("--metrics-listen: %w", err)
				}
				defer stop()
			}
			ctx, now, stop := cli.Interrupts(c.Context())
			defer stop()
			done := make(chan error, 1)
			go func() { done <- run(ctx, a, r) }()
			select {
			case err := <-done:
				return err
			case <-now.Done():
				return cli.Exitf(cli.ExitInterrupted, "stopped immediately")
			}
		},
	}
	from.bind(c)
	c.Flags().StringVar(&listen, "metrics-listen", "", "serve /metrics and /healthz at this `HOST:PORT`, without credentials")
	c.Flags().DurationVar(&r.KeepMarks, "keep-marks", relay.DefaultKeepMarks, "how long first_time remembers a key; 0 is for ever")
	return c
}

func run(ctx context.Context, a *cli.App, r *relay.Relay) error {
	defer r.DB.Close()
	client, err := a.ConnectWorker(ctx, false)
	if err != nil {
		return err
	}
	defer client.Close()
	r.Tasks, r.Namespace = client.TaskService(), client.Namespace()
	r.Log.Info("relaying", "namespace", r.Namespace, "address", a.Address)
	r.Run(ctx)
	return nil
}

func serveMetrics(r *relay.Relay, address string) (stop func(), _ error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	metrics, mux := prometheus.NewRegistry(), http.NewServeMux()
	metrics.MustRegister(r, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	// Each scrape takes one of the relay's connections.
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{MaxRequestsInFlight: 2}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	s := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second}
	go func() { _ = s.Serve(l) }() // It ends with Close.
	r.Log.Info("serving metrics", "address", l.Addr().String())
	return func() { s.Close() }, nil
}

// ForDev creates or upgrades the outbox of a database, and returns a function that relays it to a development server.
func ForDev(ctx context.Context, a *cli.App, url string) (func(ctx context.Context, address string, log *slog.Logger), error) {
	db, err := open(url)
	if err != nil {
		return nil, err
	}
	if err := db.Exec(ctx, outbox.Migration()); err != nil {
		db.Close()
		return nil, fmt.Errorf("cannot create the outbox: %w", err)
	}
	return func(ctx context.Context, address string, log *slog.Logger) {
		a.Address = address
		if err := run(ctx, a, &relay.Relay{DB: db, KeepMarks: relay.DefaultKeepMarks, Log: log}); err != nil {
			log.Error("cannot relay the outbox", "error", err)
		}
	}, nil
}
