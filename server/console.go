package server

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/console"
	"github.com/switchyard-dev/switchyard/internal/gateway"
)

// ConsoleURL returns the address of the web console's first page, or "" if the console is off.
func (s *Server) ConsoleURL() string {
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	switch c := s.config.Console; {
	case c.Shared:
		return scheme + s.AdminAddr() + console.Root
	case c.Listen != "":
		return scheme + s.listeners[len(s.listeners)-1].Addr().String() + console.Root
	}
	return ""
}

// newConsole returns the web console, or nil if it is off.
func (s *Server) newConsole(g gateway.Options, clock *testclock.Clock) (*console.Console, error) {
	if s.ConsoleURL() == "" {
		return nil, nil
	}
	c := s.config
	o := console.Options{
		Node: gateway.NewConsoleNode(g), Logger: g.Logger, Name: c.Cluster.ID, Address: s.Addr(), PayloadBytes: c.Limits.PayloadBytes,
		Certified: c.TLS.CA != "" && !c.Access.CertificateOptional,
		Data:      c.DataDir, Durability: "synced before every answer", Clock: clock,
	}
	o.Local = !slices.ContainsFunc(s.listeners, func(l *gateway.Listener) bool { return !IsLoopback(l.Addr().String()) })
	if c.Advertise != "" {
		o.Address = c.Advertise
	}
	if s.tls != nil {
		o.Address = "https://" + o.Address
	}
	if o.Address != DefaultListen {
		o.Flags = " --address " + o.Address
	}
	if c.Memory {
		o.Data, o.Durability = "in memory", "lost when the server stops"
	} else if c.onPostgres() {
		o.Data, o.Durability = c.DatabaseName(), "committed before every answer"
	} else if c.Durability == DurabilityInterval {
		o.Durability = fmt.Sprintf("synced every %v", c.SyncInterval)
	}
	if issuer := c.Access.OIDC; issuer.Issuer != "" && c.Console.URL != "" {
		transport, err := issuer.transport()
		if err != nil {
			return nil, err
		}
		transport.DisableKeepAlives = true
		o.OIDC = &console.OIDC{
			Issuer: issuer.Issuer, ClientID: c.consoleClientID(), Origin: c.Console.origin(), Scopes: c.Console.Scopes,
			Client: &http.Client{Transport: transport},
		}
		if file := c.Console.ClientSecretFile; file != "" {
			if o.OIDC.ClientSecret, err = readSecret(file); err != nil {
				return nil, fmt.Errorf("console.client_secret_file: %w", err)
			}
		}
	}
	return console.New(o)
}

func (c Config) consoleClientID() string { return cmp.Or(c.Console.ClientID, c.Access.OIDC.Audience) }

// turnAway closes every connection that l accepts, until l is closed.
func turnAway(l net.Listener) error {
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		c.Close()
	}
}
