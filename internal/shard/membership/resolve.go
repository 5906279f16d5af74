package membership

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// resolveTime is how long Start waits for its own name to lead to this machine. The name of a new container may
	// have no address yet, or that of its predecessor, which CoreDNS caches for 30 s.
	resolveTime = 35 * time.Second
	// resolvePause is the time between two lookups meanwhile.
	resolvePause = 500 * time.Millisecond
	// lookupTime bounds the lookup of a seed.
	lookupTime = 5 * time.Second
)

// resolver looks up host names.
type resolver struct {
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)
	log    *slog.Logger
}

func (o Options) resolver(logger *slog.Logger) resolver {
	if o.lookup != nil {
		return resolver{o.lookup, logger}
	}
	return resolver{func(ctx context.Context, host string) ([]netip.Addr, error) {
		return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	}, logger}
}

// own splits an address of this node and looks up its host if that is a name, because gossip tells others an IP address
// and cannot change it. An address of another machine is either stale or translated, and only time tells which.
func (r resolver) own(ctx context.Context, address string) (ip string, port int, err error) {
	host, p, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("membership: %q is not a host:port address: %w", address, err)
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("membership: the port in address %q must be a number from 0 to 65535", address)
	}
	if host == "" {
		host = "0.0.0.0"
	}
	if net.ParseIP(host) != nil {
		return host, int(n), nil
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	var best netip.Addr
	for told := false; ; told = true {
		all, err := r.lookup(ctx, host)
		if local := slices.DeleteFunc(slices.Clone(all), isForeign); len(local) > 0 {
			return preferred(local).String(), int(n), nil
		} else if len(all) > 0 {
			best, err = preferred(all), fmt.Errorf("%v is not an address of this machine; behind NAT, set the IP address to start at once", all)
		}
		if !told {
			r.log.Warn("gossip is waiting for a host name to resolve to this machine", "host", host, "err", err)
		}
		switch {
		case pace.Sleep(ctx, resolvePause):
		case best.IsValid():
			return best.String(), int(n), nil
		default:
			return "", 0, fmt.Errorf("membership: the host of address %q has no IP address: %w", address, err)
		}
	}
}

// towards returns the address from which this machine would reach the first seed that is not on loopback, or "".
func (r resolver) towards(ctx context.Context, seeds []string) string {
	for _, seed := range seeds {
		addresses, _ := r.all(ctx, seed, "0.0.0.0:0") // The next seed may do.
		for _, address := range addresses {
			c, err := net.Dial("udp", address) // This sends nothing.
			if err != nil {
				continue
			}
			c.Close()
			if from := c.LocalAddr().(*net.UDPAddr).IP; !from.IsLoopback() {
				return from.String()
			}
		}
	}
	return ""
}

// preferred picks from a host's addresses. All nodes must come to the same kind, and every network has IPv4.
func preferred(all []netip.Addr) netip.Addr {
	return all[max(slices.IndexFunc(all, func(a netip.Addr) bool { return a.Unmap().Is4() }), 0)].Unmap()
}

// isForeign reports whether an address is not one of this machine. Binding to it needs fewer rights than listing the
// interfaces does.
func isForeign(a netip.Addr) bool {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a.Unmap(), 0)))
	if err == nil {
		c.Close()
	}
	return err != nil
}

// all returns the IP addresses, with the port, that the address of other nodes stands for. If it has both kinds, they
// are the same hosts, and only those of self's kind count.
func (r resolver) all(ctx context.Context, address, self string) ([]string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil {
		return []string{address}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	ips, err := r.lookup(ctx, host)
	own, _ := netip.ParseAddrPort(self)
	if alike := slices.DeleteFunc(slices.Clone(ips), func(a netip.Addr) bool { return a.Unmap().Is4() != own.Addr().Is4() }); len(alike) > 0 {
		ips = alike
	}
	var addresses []string
	for _, ip := range ips[:min(len(ips), maxSeeds)] {
		addresses = append(addresses, net.JoinHostPort(ip.Unmap().String(), port))
	}
	return addresses, err
}

// watchName finds out whether the advertised name, which led to another machine at the start, was stale after all.
func (g *gossip) watchName(ctx context.Context, advertise string) {
	host, _, _ := net.SplitHostPort(advertise)
	self, err := netip.ParseAddrPort(g.self)
	if err != nil || host == "" || net.ParseIP(host) != nil || !isForeign(self.Addr()) {
		return
	}
	for pace.Sleep(ctx, g.rejoin) {
		all, _ := g.names.lookup(ctx, host) // A failure tells nothing.
		gone := !slices.ContainsFunc(all, func(a netip.Addr) bool { return a.Unmap() == self.Addr() })
		if local := slices.DeleteFunc(all, isForeign); gone && len(local) > 0 {
			g.misplaced.Store(new(fmt.Errorf("gossip advertises %s, but %s has moved to %s", self.Addr(), host, preferred(local))))
			return
		}
	}
}

// Misplaced returns an error once the node knows that it advertises a stale address. Only a restart helps.
func (m *Membership) Misplaced() error {
	if m.gossip == nil || m.gossip.misplaced.Load() == nil {
		return nil
	}
	return *m.gossip.misplaced.Load()
}
