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

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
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
full or forbidden queue, and serves the other queues meanwhile.

An outbox feeds one server. A relay of another takes nothing until the first has
been silent for 30 seconds, or you run "switchyard outbox take-over".`,
		Example: `  switchyard outbox relay --outbox-url postgres://localhost/shop
  switchyard outbox relay -n shop --metrics-listen 127.0.0.1:7489`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if r.KeepMarks < 0 {
				return cli.UsageOf(c, errors.New("--keep-marks must not be negative"))
			}
			if r.DB, err = from.open(c, relay.ForRelay); err != nil {
				return err
			}
			r.Log = slog.New(slog.NewTextHandler(a.Stderr, nil))
			if a.JSON() {
				r.Log = slog.New(slog.NewJSONHandler(a.Stderr, nil))
			}
			if listen != "" {
				stop, err := serveMetrics(r, listen)
				if err != nil {
					return fmt.Errorf("--metrics-listen: %w", err)
				}
				defer stop()
			}
			cli.PaceCollections()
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
	c.Flags().StringVar(&listen, "metrics-listen", "", "serve /metrics, /healthz and /livez at this `HOST:PORT`, without credentials")
	c.Flags().DurationVar(&r.KeepMarks, "keep-marks", relay.DefaultKeepMarks, "how long first_time remembers a key; 0 is for ever")
	return c
}

// connect gives a relay the server and the namespace of the command line.
func connect(ctx context.Context, a *cli.App, r *relay.Relay) (*switchyard.Client, error) {
	client, err := a.ConnectWorker(ctx, false)
	if err != nil {
		return nil, err
	}
	r.Tasks = client.TaskService()
	r.Server = v1.NewServerServiceClient(client.Conn())
	r.Address = a.Address
	r.Namespace = client.Namespace()
	r.ImplicitNamespace = !a.NamesNamespace()
	return client, nil
}

func run(ctx context.Context, a *cli.App, r *relay.Relay) error {
	defer r.DB.Close()
	client, err := connect(ctx, a, r)
	if err != nil {
		return err
	}
	defer client.Close()
	r.Log.Info("relaying", "namespace", r.Namespace, "address", a.Address)
	r.Run(ctx)
	return nil
}

func serveMetrics(r *relay.Relay, address string) (stop func(), _ error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	metrics := prometheus.NewRegistry()
	mux := http.NewServeMux()
	metrics.MustRegister(r, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	// Each scrape takes one of the relay's connections.
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{MaxRequestsInFlight: 2}))
	health := func(w http.ResponseWriter, _ *http.Request) {
		// Anyone can ask, so the details stay in the log.
		if problem := r.Health(); problem != nil {
			http.Error(w, problem.Reason+"; the relay's log has the details", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
	mux.HandleFunc("GET /healthz", health)
	mux.HandleFunc("GET /readyz", health)
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	s := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second}
	go func() { _ = s.Serve(l) }() // It ends with Close.
	r.Log.Info("serving metrics", "address", l.Addr().String())
	return func() { s.Close() }, nil
}
