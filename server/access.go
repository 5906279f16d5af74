package server

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/access/tokens"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/port"
)

func newGate(c Config, k *keys.Service, adminAddress string, logger *slog.Logger) (g gateway.Gate, err error) {
	g = gateway.Gate{Keys: k, AdminAddress: adminAddress}
	if g.Rules, err = c.accessRules(); err != nil {
		return g, err
	}
	if g.Audit, err = audit.New(c.Access.AuditFile, logger); err != nil {
		return g, fmt.Errorf("access.audit_file: %w", err)
	}
	if o := c.Access.OIDC; o.Issuer != "" {
		client := &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}}
		g.Tokens = tokens.New(tokens.Options{Issuer: o.Issuer, Audience: o.Audience, Rules: g.Rules, Client: client, Logger: logger})
	}
	return g, nil
}

// rootKey reads the file of access.root_key_file.
func rootKey(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("access.root_key_file: %w", err)
	}
	key := strings.TrimSpace(string(data))
	if _, err := access.ParseKey(key); err != nil {
		return "", fmt.Errorf("access.root_key_file: %s: %w; make one with: switchyard access key new", file, err)
	}
	return key, nil
}

// hosts returns the names by which browsers may reach the node.
func (c Config) hosts() []string {
	names := []string{"localhost", c.Console.host()}
	for _, address := range []string{c.Listen, c.Advertise, c.Admin.Listen, c.Console.Listen} {
		names = append(names, port.Host(address))
	}
	return append(names, c.Access.Hosts...)
}
