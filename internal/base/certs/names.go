package certs

import (
	"crypto/x509"
	"strings"
)

// nodePrefix begins the URI that marks a node's certificate. Its roles follow, separated by "+".
const nodePrefix = "switchyard://node/"

// NodeURI returns the Request.URI of a node with these roles.
func NodeURI(roles ...string) string { return nodePrefix + strings.Join(roles, "+") }

// Roles returns the roles that a certificate names, or nil if it is not a node's.
func Roles(c *x509.Certificate) []string {
	for _, u := range c.URIs {
		if roles, ok := strings.CutPrefix(u.String(), nodePrefix); ok && roles != "" {
			return strings.Split(roles, "+")
		}
	}
	return nil
}

// Name returns whom a certificate names: its first URI, or else its common name.
func Name(c *x509.Certificate) string {
	if len(c.URIs) > 0 {
		return c.URIs[0].String()
	}
	return c.Subject.CommonName
}
