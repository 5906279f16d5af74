package transport

import (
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
