package server

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
)

// HealthConfig has the settings of the address for health checks.
type HealthConfig struct {
	// Listen is an address, "host:port", that serves only the health checks, over plain HTTP and without
	// credentials. It is for probes that cannot show a client certificate.
	Listen string `yaml:"listen"`
}

func (c HealthConfig) validate() error {
	if c.Listen == "" {
		return nil
	}
	if err := checkAddress(c.Listen); err != nil {
		return fmt.Errorf("health.listen: %w", err)
	}
	return nil
}

// HealthAddress returns where a program on a node's machine finds /healthz and /readyz over plain HTTP. Its arguments
// are those of [LoadConfig], but the configuration may be incomplete.
func HealthAddress(path string, environ []string) (string, error) {
	c, err := readConfig(path, environ)
	if err != nil {
		return "", err
	}
	address := cmp.Or(c.Health.Listen, c.Listen)
	if err := checkAddress(address); err != nil {
		return "", fmt.Errorf("configuration: %w", err)
	}
	switch {
	case c.Health.Listen != "":
	case c.TLS != TLSConfig{}:
		return "", errors.New("the node serves only TLS; set health.listen")
	case c.Admin.Health && !c.Admin.Shared:
		address = cmp.Or(c.Admin.Listen, defaultAdminAddress(c.Listen))
	}
	if anyHost(address) {
		// Go listens on IPv4 too when it is asked for [::].
		address = net.JoinHostPort("127.0.0.1", address[strings.LastIndexByte(address, ':')+1:])
	}
	return address, nil
}

// The limits of the address for health checks.
const (
	healthConns        = 16
	healthTimeout      = 5 * time.Second
	maxStopReservation = 2 * time.Hour
)

// probes serves the address for health checks. It answers while the store is being opened, which can take minutes,
// and until the node has stopped.
type probes struct {
	address string
	node    atomic.Pointer[Server] // nil until it runs
	waits   atomic.Pointer[error]  // why its start is held up, or nil
	close   func()
}

// openProbes serves nothing if the address is empty.
func openProbes(network sockets.Network, address string, logger *slog.Logger) (*probes, error) {
	p := &probes{close: func() {}}
	if address == "" {
		return p, nil
	}
	l, err := network.Listen(address)
	if err != nil {
		return nil, fmt.Errorf("health.listen: cannot listen on %s: %w", address, err)
	}
	p.address = l.Addr().String()
	p.close, err = serveSmall(l, nil, p.pages(), logger.With("listener", "health.listen"))
	return p, err
}

func (p *probes) pages() *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "alive\n") })
	mux.HandleFunc("GET /readyz", p.serveReady)
	mux.HandleFunc("GET /healthz/can-stop", func(w http.ResponseWriter, r *http.Request) { p.serveCanStop(w, r, 0) })
	mux.HandleFunc("PUT /healthz/can-stop", p.serveReserve)
	return mux
}

// serveSmall serves a few HTTP/1 connections until stop is called, which closes the listener.
func serveSmall(l net.Listener, secure *tls.Config, pages http.Handler, logger *slog.Logger) (stop func(), err error) {
	// With Distrust, new connections replace old ones, so that those who linger cannot make a probe fail.
	conns, err := port.New(port.Options{
		Listener: l, TLS: secure, HelloTimeout: healthTimeout, MaxConns: healthConns, MaxConnsPerAddress: healthConns, Distrust: true, Logger: logger,
	})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	conns.HTTP2().Close()
	conns.Link().Close()
	web := &http.Server{
		Handler: pages, ReadTimeout: healthTimeout, WriteTimeout: healthTimeout, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = web.Serve(conns.HTTP1()) }) // It ends only when it is closed.
	return func() {
		_, _ = web.Close(), conns.Close() // Nothing is lost with a probe.
		serving.Wait()
	}, nil
}

func (p *probes) serveReady(w http.ResponseWriter, _ *http.Request) {
	err := errors.New("the node is opening its store")
	if s := p.node.Load(); s != nil {
		err = s.Ready()
	} else if why := p.waits.Load(); why != nil {
		err = *why
	}
	if err != nil {
		writeText(w, http.StatusServiceUnavailable, "not ready: "+err.Error()+"\n")
		return
	}
	writeText(w, http.StatusOK, "ready\n")
}

// serveReserve serves only the node's own machine, because it asks for no credentials and holds up the other members.
func (p *probes) serveReserve(w http.ResponseWriter, r *http.Request) {
	local := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	d, err := time.ParseDuration(r.URL.Query().Get("for"))
	switch {
	case !IsLoopback(r.RemoteAddr) && port.Host(r.RemoteAddr) != port.Host(local.String()):
		writeText(w, http.StatusForbidden, "a stop can be reserved only from the node's own machine or container\n")
	case err != nil || d <= 0 || d > maxStopReservation:
		writeText(w, http.StatusBadRequest, fmt.Sprintf("a reservation needs a duration of at most %v\n", maxStopReservation))
	default:
		p.serveCanStop(w, r, d)
	}
}

func (p *probes) serveCanStop(w http.ResponseWriter, r *http.Request, reserve time.Duration) {
	if s := p.node.Load(); s != nil {
		if member, ok := s.core.(*node.Member); ok {
			if err := member.CanStop(r.Context(), reserve); err != nil {
				writeText(w, http.StatusServiceUnavailable, "its replica set needs this node: "+err.Error()+"\n")
				return
			}
		}
	}
	writeText(w, http.StatusOK, "can stop\n")
}

// HealthAddr returns the address for health checks, which is empty unless health.listen is set.
func (s *Server) HealthAddr() string { return s.probes.address }
