package server

import (
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/access"
)

// AccessConfig decides who may do what.
type AccessConfig struct {
	// RootKeyFile has an API key with all rights, which is always valid. With it, nobody can do
	// anything without a key from the first start on.
	RootKeyFile string `yaml:"root_key_file"`
	// AllowAnonymous gives other machines full access as long as there are no credentials.
	AllowAnonymous bool `yaml:"allow_anonymous"`
	// Hosts are further names by which HTTP clients reach a node without TLS or credentials.
	Hosts []string `yaml:"hosts"`
	// CertificateOptional lets clients without a certificate connect although tls.ca is set.
	CertificateOptional bool `yaml:"certificate_optional"`
	// OIDC makes the node accept the tokens of an issuer.
	OIDC OIDCConfig `yaml:"oidc"`
	// Rules give rights to certificates and tokens. With any rule, every call needs credentials.
	Rules []AccessRule `yaml:"rules"`
	// AuditFile gets the audit events as JSON lines. If it is empty, they go to the log.
	AuditFile string `yaml:"audit_file"`
}

// OIDCConfig names an OpenID Connect issuer.
type OIDCConfig struct {
	// Issuer is the URL in the claim "iss".
	Issuer string `yaml:"issuer"`
	// Audience is what the claim "aud" must contain.
	Audience string `yaml:"audience"`
	// CA has the certificates of authorities that are trusted for the issuer, besides those of the system.
	CA string `yaml:"ca"`
	// TokenFile has a bearer token for an issuer that shows its keys only to those it knows, as Kubernetes does.
	TokenFile string `yaml:"token_file"`
}

// AccessRule gives rights either to certificates or to tokens.
type AccessRule struct {
	// Certificate is a client certificate's first URI or, if it has none, its common name. It can
	// end with "*".
	Certificate string `yaml:"certificate"`
	// Claim is a token's claim, with dots for nested ones, that must be or contain Value.
	Claim string `yaml:"claim"`
	Value string `yaml:"value"`
	// Can has the names of the rights.
	Can []string `yaml:"can"`
	// Namespace is where the rights apply, or "*" for everywhere. Queues narrows them further.
	Namespace string   `yaml:"namespace"`
	Queues    []string `yaml:"queues"`
}

func (c Config) validateAccess() error {
	if o := c.Access.OIDC; o != (OIDCConfig{}) {
		u, err := url.Parse(o.Issuer)
		switch {
		case err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !IsLoopback(u.Host)):
			return fmt.Errorf("access.oidc.issuer: %q is not an https URL", o.Issuer)
		case o.Audience == "":
			return errors.New("access.oidc.audience: required, so that tokens for other services are rejected")
		case !slices.ContainsFunc(c.Access.Rules, func(r AccessRule) bool { return r.Claim != "" }):
			return errors.New("access.rules: no rule has a claim, so tokens would have no rights")
		}
	}
	if c.Console.ClientID != "" && (c.Access.OIDC.Issuer == "" || c.Console.URL == "") {
		return errors.New("console.client_id: signing in needs access.oidc.issuer and console.url")
	}
	_, err := c.accessRules()
	return err
}

func (c Config) accessRules() (rules access.Rules, err error) {
	for i, r := range c.Access.Rules {
		grant, err := c.grantOf(r)
		if err != nil {
			return nil, fmt.Errorf("access.rules: rule %d: %w", i+1, err)
		}
		rules = append(rules, access.Rule{Certificate: r.Certificate, Claim: r.Claim, Value: r.Value, Grant: grant})
	}
	return rules, nil
}

func (c Config) grantOf(r AccessRule) (access.Grant, error) {
	grant := access.Grant{Namespace: r.Namespace, Queues: r.Queues}
	switch {
	case (r.Certificate == "") == (r.Claim == ""), (r.Claim == "") != (r.Value == ""):
		return grant, errors.New("set either certificate, or claim and value")
	case r.Certificate != "" && c.TLS.CA == "":
		return grant, errors.New("certificates need tls.ca")
	case r.Claim != "" && c.Access.OIDC.Issuer == "":
		return grant, errors.New("claims need access.oidc.issuer")
	}
	for _, name := range r.Can {
		right, err := access.ParseRight(name)
		if err != nil {
			return grant, err
		}
		grant.Rights |= right
	}
	if grant.Rights&access.Admin != 0 && (r.Namespace != "" && r.Namespace != "*" || len(r.Queues) > 0) {
		return grant, errors.New("the admin right cannot be limited to a namespace or to queues; use manage")
	}
	return grant, grant.Check()
}
