package server

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strings"
)

// HealthConfig has the settings of the address for health checks.
type HealthConfig struct {
	// Listen is an address, "host:port", that serves only /healthz and /readyz, over plain HTTP and without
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
