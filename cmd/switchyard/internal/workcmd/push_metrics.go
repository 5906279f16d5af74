package workcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/switchyard-dev/switchyard"
)

// readyTimeout is how long /readyz waits for the server.
const readyTimeout = 2 * time.Second

// serveMetrics serves the metrics and health checks. running ends when the worker begins to stop.
func (p *pusher) serveMetrics(running context.Context, address string, client *switchyard.Client) (stop func(), _ error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, fmt.Errorf("--metrics-listen: %w", err)
	}
	registry := prometheus.NewRegistry()
	p.sender.Register(registry)
	unknown := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_push_unknown_outcomes",
		Help: "Tasks that wait for their time limit because they may still be running.",
	}, func() float64 { return float64(p.unknown.Load()) })
	registry.MustRegister(unknown, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4}))
	alive := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }
	mux.HandleFunc("GET /healthz", alive)
	mux.HandleFunc("GET /livez", alive)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := p.ready(running, client); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	s := &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second}
	go func() { _ = s.Serve(l) }() // It ends with Close.
	p.say("serving metrics at " + l.Addr().String())
	return func() { s.Close() }, nil
}

// ready says why tasks cannot be delivered. It gives no details, since anybody can ask.
func (p *pusher) ready(running context.Context, client *switchyard.Client) error {
	if running.Err() != nil {
		return errors.New("the worker is stopping")
	}
	if !p.sender.Available() {
		return errors.New("all URLs are failing")
	}
	ctx, cancel := context.WithTimeout(running, readyTimeout)
	defer cancel()
	if _, err := client.ServerInfo(ctx); err != nil {
		return errors.New("the server does not answer")
	}
	return nil
}
