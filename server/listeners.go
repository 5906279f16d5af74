package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"strconv"
)

// AdminPortOffset is how far the default admin port is above the public port.
const AdminPortOffset = 5

// adminConns limits the connections to the admin address. They are counted apart from those of
// clients, so that operators can still reach a node whose public port is full.
const adminConns = 256

// adminMemoryShare sizes the admin address's own memory budget: that of clients divided by this.
const adminMemoryShare = 4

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
	host := hostOf(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// hostOf returns the host of an address, whose port is optional.
func hostOf(address string) string { return (&url.URL{Host: address}).Hostname() }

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
func listenAdmin(c Config, logger *slog.Logger) (net.Listener, error) {
	address := cmp.Or(c.Admin.Listen, defaultAdminAddress(c.Listen))
	l, err := net.Listen("tcp", address)
	if err != nil && c.Admin.Listen == "" {
		// A port that nobody asked for must not keep the node from starting.
		logger.Warn("the default admin address is not available; using a free port", "err", err)
		l, err = net.Listen("tcp", net.JoinHostPort(hostOf(address), "0"))
	}
	if err != nil {
		return nil, fmt.Errorf("admin.listen: cannot listen on %s: %w", address, err)
	}
	return l, nil
}

// listener is an address on which the node serves clients or operators.
type listener struct {
	net.Listener
	admin     bool // It serves operators' calls.
	reserved  bool // It is for operators alone, and has resources that clients cannot use up.
	console   bool // It serves the console alone, and has resources of its own too.
	anonymous bool // It needs no credentials as long as none exist.
}

func newListener(l net.Listener, c Config, admin bool) *listener {
	return &listener{Listener: l, admin: admin, reserved: admin && !c.Admin.Shared, anonymous: c.admitsAnonymous(l.Addr().String())}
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
	if m, ok := s.core.(*member); ok {
		return m.address()
	}
	return ""
}

// refuseOpen returns an error if other machines can reach a node that has no credentials. A node
// that has yet to learn the keys from its cluster starts, and the gate keeps strangers out.
func (s *Server) refuseOpen(g gate) error {
	for _, l := range s.listeners {
		if !l.anonymous && g.open() {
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
