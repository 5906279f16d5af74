package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/port"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/node"
)

// AdminPortOffset is how far the default admin port is above the public port.
const AdminPortOffset = 5

// adminConns limits the connections to the admin address. They are counted apart from those of
// clients, so that operators can still reach a node whose public port is full.
const adminConns = 256

// adminMemoryShare sizes the admin address's own memory budget: that of clients divided by this.
const adminMemoryShare = 4

// unauthenticatedBytes is the memory, including garbage, that a connection can use outside its account before it authenticates.
const unauthenticatedBytes = 128 << 10

// AdminConfig has the settings of the address for operators.
type AdminConfig struct {
	// Listen is the admin address, "host:port". The default is on loopback, AdminPortOffset above
	// the public port.
	Listen string `yaml:"listen"`
	// Shared serves operators on the public address instead of one of their own.
	Shared bool `yaml:"shared"`
	// Metrics serves /metrics only on the admin address.
	Metrics bool `yaml:"metrics"`
	// Health serves /healthz and /readyz only on the admin address.
	Health bool `yaml:"health"`
}

func (c AdminConfig) validate() error {
	if c.Listen == "" {
		return nil
	}
	if c.Shared {
		return errors.New("admin: set listen or shared, not both")
	}
	if err := checkAddress(c.Listen); err != nil {
		return fmt.Errorf("admin.listen: %w", err)
	}
	return nil
}

// IsLoopback reports whether only this machine can reach an address, "host:port".
func IsLoopback(address string) bool {
	host := port.Host(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// defaultAdminAddress returns the admin address that goes with a public one.
func defaultAdminAddress(listen string) string {
	host, text, _ := net.SplitHostPort(listen) // Validate has checked it.
	if !IsLoopback(listen) {
		host = "127.0.0.1"
	}
	number, _ := strconv.Atoi(text)
	if number != 0 {
		number += AdminPortOffset
	}
	return net.JoinHostPort(host, strconv.Itoa(number))
}

// listenAdmin binds the admin address.
func listenAdmin(network sockets.Network, c Config, logger *slog.Logger) (net.Listener, error) {
	address := cmp.Or(c.Admin.Listen, defaultAdminAddress(c.Listen))
	l, err := network.Listen(address)
	if err != nil && c.Admin.Listen == "" {
		// A port that nobody asked for must not keep the node from starting.
		logger.Warn("the default admin address is not available; using a free port", "err", err)
		l, err = network.Listen(net.JoinHostPort(port.Host(address), "0"))
	}
	if err != nil {
		return nil, fmt.Errorf("admin.listen: cannot listen on %s: %w", address, err)
	}
	return l, nil
}

func newListener(l net.Listener, c Config, admin bool) *gateway.Listener {
	return &gateway.Listener{Listener: l, Admin: admin, Reserved: admin && !c.Admin.Shared, Anonymous: c.admitsAnonymous(l.Addr().String())}
}

// admitsAnonymous reports whether an address serves everybody who reaches it while there are no credentials.
func (c Config) admitsAnonymous(address string) bool {
	certified := c.TLS.CA != "" && !c.Access.CertificateOptional
	return IsLoopback(address) || c.Access.AllowAnonymous || certified
}

// Addr returns the address on which the node serves clients.
func (s *Server) Addr() string { return s.listeners[0].Addr().String() }

// AdminAddr returns the address on which the node serves operators.
func (s *Server) AdminAddr() string {
	if s.config.Admin.Shared {
		return s.Addr()
	}
	return s.listeners[1].Addr().String()
}

// ClusterAddr returns the address at which other nodes and clients of package store reach the
// node. It is empty for a single node.
func (s *Server) ClusterAddr() string {
	if m, ok := s.core.(*node.Member); ok {
		return m.Address()
	}
	return ""
}

// refuseOpen returns an error if other machines can reach a node that has no credentials. A node that has yet to load
// its cluster's keys may start, because the gate rejects unauthenticated clients.
func (s *Server) refuseOpen(g gateway.Gate) error {
	for _, l := range s.listeners {
		if !l.Anonymous && g.Open() {
			return errOpen(l.Addr().String())
		}
	}
	return nil
}

func errOpen(address string) error {
	return fmt.Errorf("other machines can reach %s, but there are no credentials; set access.root_key_file "+
		"(see docs/security.md), or set access.allow_anonymous to give everybody full access", address)
}

func closeAll[C io.Closer](all []C) (err error) {
	for _, c := range all {
		err = errors.Join(err, c.Close())
	}
	return err
}

// watchMemory returns a budget for each listener, whose timeouts apply until stop is called.
func (s *Server) watchMemory() (pools []*budget.Pool, stop func()) {
	c := s.config.Connections
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	for _, l := range s.listeners {
		o := budget.Options{
			NodeBytes: c.MemoryBytes, ConnectionBytes: c.MemoryBytesEach, Timeout: c.TransferTimeout, RefusalsPerSecond: c.RefusalsPerSecond,
			Logger: s.logger, Registerer: s.registry,
		}
		if l.Reserved || l.Console {
			// The metrics describe the public address only.
			o.NodeBytes, o.Registerer = c.MemoryBytes/adminMemoryShare, prometheus.NewRegistry()
		}
		pool := budget.NewPool(o)
		watching.Go(func() { pool.Watch(ctx) })
		pools = append(pools, pool)
	}
	return pools, func() { cancel(); watching.Wait() }
}

// openPorts starts to accept connections on all listeners.
func (s *Server) openPorts(memory []*budget.Pool) (ports []*port.Port, err error) {
	conns := s.config.descriptors()
	for i, l := range s.listeners {
		o := port.Options{
			Listener: l, Tag: l, TLS: s.tls, HelloTimeout: gateway.HelloTimeout, Budget: memory[i],
			MaxConns: conns.public, MaxConnsPerAddress: min(s.config.Connections.PerAddress, conns.public), Distrust: true,
			MaxUnauthenticated: int(max(s.config.Connections.MemoryBytes/unauthenticatedBytes, gateway.MinUnauthenticated)),
			Logger:             s.logger, Registerer: s.registry,
		}
		if l.Reserved || l.Console {
			o.MaxConns, o.MaxConnsPerAddress, o.Registerer = conns.admin, conns.admin, nil
		}
		p, err := port.New(o)
		if err != nil {
			return nil, errors.Join(err, closeAll(ports))
		}
		ports = append(ports, p)
	}
	return ports, nil
}
