package server

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/access/tokens"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/gateway"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

func newGate(c Config, k *keys.Service, adminAddress string, clock *clustertime.Clock, logger *slog.Logger) (g gateway.Gate, err error) {
	g = gateway.Gate{Keys: k, AdminAddress: adminAddress, Clock: clock}
	if g.Rules, err = c.accessRules(); err != nil {
		return g, err
	}
	if g.Audit, err = audit.New(c.Access.AuditFile, logger); err != nil {
		return g, fmt.Errorf("access.audit_file: %w", err)
	}
	if o := c.Access.OIDC; o.Issuer != "" {
		client, err := o.keysClient()
		if err != nil {
			return g, err
		}
		audiences := slices.Compact([]string{o.Audience, c.consoleClientID()})
		g.Tokens = tokens.New(tokens.Options{Issuer: o.Issuer, Audiences: audiences, Rules: g.Rules, Client: client, Clock: clock, Logger: logger})
	}
	return g, nil
}

// maxRootKeys has room for a key and the one that replaces it.
const maxRootKeys = 2

// rootKey reads the file of access.root_key_file. It returns its keys in sorted order, one on each line.
func rootKey(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := readSecret(file)
	if err != nil {
		return "", fmt.Errorf("access.root_key_file: %w", err)
	}
	all := strings.Fields(text)
	if len(all) == 0 {
		return "", fmt.Errorf("access.root_key_file: %s is empty; make a key with: switchyard access key new", file)
	}
	for _, key := range all {
		if _, err := access.ParseKey(key); err != nil {
			return "", fmt.Errorf("access.root_key_file: %s: %w; make one with: switchyard access key new", file, err)
		}
	}
	if len(all) > maxRootKeys {
		return "", fmt.Errorf("access.root_key_file: %s has %d keys; at most %d are allowed", file, len(all), maxRootKeys)
	}
	slices.Sort(all)
	return strings.Join(all, "\n"), nil
}

// readSecret returns what is in a file, without the white space around it.
func readSecret(file string) (string, error) {
	text, err := textfile.Read(file)
	return strings.TrimSpace(text), err
}

// hosts returns the names by which browsers may reach the node.
func (c Config) hosts() []string {
	names := []string{"localhost", c.Console.host()}
	for _, address := range []string{c.Listen, c.Advertise, c.Admin.Listen, c.Console.Listen} {
		names = append(names, port.Host(address))
	}
	return append(names, c.Access.Hosts...)
}
