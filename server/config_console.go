package server

import (
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// ConsoleConfig has the settings of the web console. It is off unless Listen or Shared is set.
type ConsoleConfig struct {
	// Listen is an address that serves the console and nothing else, "host:port".
	Listen string `yaml:"listen"`
	// Shared serves the console on the admin address instead.
	Shared bool `yaml:"shared"`
	// URL is the scheme and host at which browsers reach the console. With it, users can sign in at the issuer of
	// access.oidc.
	URL string `yaml:"url"`
	// ClientID is the console's ID at that issuer; access.oidc.audience by default. The node accepts tokens for either.
	ClientID string `yaml:"client_id"`
	// ClientSecretFile has the secret of that client, unless it is a public one.
	ClientSecretFile string `yaml:"client_secret_file"`
	// Scopes are asked of the issuer besides "openid", such as those for the claims of access.rules.
	Scopes []string `yaml:"scopes"`
}

func (c ConsoleConfig) validate() error {
	if c.Listen != "" && c.Shared {
		return errors.New("console: set listen or shared, not both")
	}
	if c.Listen != "" {
		if err := checkAddress(c.Listen); err != nil {
			return fmt.Errorf("console.listen: %w", err)
		}
	}
	if c.URL != "" {
		u, err := url.Parse(c.URL)
		if err != nil || u.Host == "" || c.origin() != u.Scheme+"://"+u.Host || u.Scheme != "https" && (u.Scheme != "http" || !IsLoopback(u.Host)) {
			return fmt.Errorf("console.url: %q is not an https URL without a path, such as https://queue.example.com", c.URL)
		}
	}
	return nil
}

func (c ConsoleConfig) origin() string { return strings.TrimSuffix(c.URL, "/") }

// host returns the host of URL, or "".
func (c ConsoleConfig) host() string {
	_, address, _ := strings.Cut(c.origin(), "://")
	return port.Host(address)
}
