package transport

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/resolver"
)

// ListResolver resolves a list of addresses to itself.
type ListResolver struct{}

// ListScheme marks the targets of ListResolver.
const ListScheme = "switchyard-list"

func (ListResolver) Scheme() string { return ListScheme }

func (ListResolver) Build(target resolver.Target, cc resolver.ClientConn, o resolver.BuildOptions) (resolver.Resolver, error) {
	var state resolver.State
	for _, address := range SplitTargets(target.Endpoint()) {
		a := resolver.Address{Addr: address}
		// Unless the user has chosen a name, gRPC would expect the whole list in every certificate.
		if strings.Contains(o.Authority, ",") {
			a.ServerName = address
		}
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{a}})
	}
	return ListResolver{}, cc.UpdateState(state)
}

func (ListResolver) ResolveNow(resolver.ResolveNowOptions) {}

func (ListResolver) Close() {}

// SplitTargets returns the addresses of a comma-separated list.
func SplitTargets(target string) []string {
	var out []string
	for part := range strings.SplitSeq(target, ",") {
		if part = strings.TrimSpace(part); part != "" {
			out = append(out, part)
		}
	}
	return out
}

// IsTCP reports whether a target is one "host:port".
func IsTCP(target string) bool {
	_, _, err := net.SplitHostPort(target)
	return err == nil && !strings.Contains(target, "/")
}

// ResolverOf returns the resolver of a target that stands for several TCP addresses, or nil.
func ResolverOf(target string) (resolver.Builder, resolver.Target) {
	u, err := url.Parse(target)
	if err != nil {
		return nil, resolver.Target{}
	}
	parsed := resolver.Target{URL: *u}
	switch {
	case u.Scheme == "dns":
		return resolver.Get("dns"), parsed
	case u.Scheme == ListScheme && !slices.ContainsFunc(SplitTargets(parsed.Endpoint()), func(a string) bool { return !IsTCP(a) }):
		return ListResolver{}, parsed
	}
	return nil, resolver.Target{}
}
