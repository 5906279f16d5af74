package httpclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// DNS turns each address of an endpoint's host name into an endpoint of its own, with the same weight, and follows their changes.
// Certificates are still checked against the name.
//
// New and Update wait for the first lookup of a name, for at most 5 s. If a lookup fails or finds nothing, the last addresses stay in
// use and a warning is logged. While there are none at all, requests fail with the error of the lookup.
type DNS struct {
	// Interval is the time between lookups, from 1 s to 1 h. The default is 10 s. After a failed connection, the next one is due within 1 s.
	Interval time.Duration
	// Resolver defaults to net.DefaultResolver.
	Resolver *net.Resolver
}

const (
	defaultLookupInterval = 10 * time.Second
	leastLookupInterval   = time.Second
	lookupTimeout         = 5 * time.Second
	lookupsAtOnce         = 16
)

// names follows the host names of a transport's endpoints.
type names struct {
	DNS
	soon chan struct{} // asks for an early lookup

	// updating is held from a lookup until the balancer has its result, so that an old set cannot replace a newer one.
	updating  sync.Mutex
	endpoints []Endpoint
	addresses map[string][]netip.Addr // by host name

	mu      sync.Mutex
	failure error // of the last lookups
}

// useDNS checks the settings of lookups.
func (t *Transport) useDNS() error {
	if t.config.DNS == nil {
		return nil
	}
	d := *t.config.DNS
	d.Interval = cmp.Or(d.Interval, defaultLookupInterval)
	if d.Interval < leastLookupInterval || d.Interval > time.Hour {
		return fmt.Errorf("httpclient: the DNS interval is %v; it must be between 1s and 1h", d.Interval)
	}
	base, ok := t.base.(*http.Transport)
	//lint:ignore SA1019 A base can still use this field.
	if !ok || base.DialTLSContext != nil || base.DialTLS != nil {
		return errors.New("httpclient: DNS needs a base that is an *http.Transport and does not dial TLS itself")
	}
	t.names = &names{DNS: d, soon: make(chan struct{}, 1)}
	return nil
}

// followNames repeats the lookups until the transport is closed.
func (t *Transport) followNames() {
	n := t.names
	for pace.Sleep(t.lifetime, leastLookupInterval) {
		select {
		case <-time.After(n.Interval - leastLookupInterval):
		case <-n.soon:
		case <-t.lifetime.Done():
			return
		}
		n.updating.Lock()
		_ = t.resolve(n.endpoints, true) // They were valid before, so only Close makes this fail.
		n.updating.Unlock()
	}
}

// resolve gives the balancer the addresses of endpoints. It looks up the new names, or all. The caller holds names.updating.
func (t *Transport) resolve(endpoints []Endpoint, all bool) error {
	n := t.names
	addresses := map[string][]netip.Addr{}
	var asked []string
	for _, e := range endpoints {
		host, err := t.nameOf(e)
		if err != nil {
			return err
		}
		_, listed := addresses[host]
		if host == "" || listed {
			continue
		}
		addresses[host] = n.addresses[host]
		if all || len(addresses[host]) == 0 {
			asked = append(asked, host)
		}
	}
	failure := n.lookUp(t.lifetime, asked, addresses)
	if err := t.use(endpoints, addresses); err != nil {
		return err
	}
	n.endpoints = slices.Clone(endpoints)
	n.addresses = addresses
	n.mu.Lock()
	began := failure != nil && n.failure == nil
	n.failure = failure
	n.mu.Unlock()
	if began {
		slog.Warn("httpclient: a lookup has failed, so any earlier addresses stay in use", "service", t.config.Service, "err", failure)
	}
	return nil
}

// nameOf returns the host name of an endpoint, or "" if it has an address.
func (t *Transport) nameOf(e Endpoint) (string, error) {
	at, err := e.parse()
	if err != nil {
		return "", err
	}
	if _, err := netip.ParseAddr(at.name()); err == nil {
		return "", nil
	}
	if proxyOf := t.base.(*http.Transport).Proxy; proxyOf != nil {
		if proxy, _ := proxyOf(&http.Request{URL: &url.URL{Scheme: at.scheme, Host: at.host}}); proxy != nil {
			return "", fmt.Errorf("httpclient: the base sends requests for %q to a proxy, which would choose the address instead of DNS", e.URL)
		}
	}
	return at.name(), nil
}

// lookUp replaces the addresses of the hosts that it finds, and returns the errors of the others.
func (n *names) lookUp(ctx context.Context, hosts []string, addresses map[string][]netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found := make([][]netip.Addr, len(hosts))
	failed := make([]error, len(hosts))
	turns := make(chan struct{}, lookupsAtOnce)
	var wg sync.WaitGroup
	for i, host := range hosts {
		turns <- struct{}{}
		wg.Go(func() {
			found[i], failed[i] = n.Resolver.LookupNetIP(ctx, "ip", host)
			<-turns
		})
	}
	wg.Wait()
	for i, list := range found {
		for k := range list {
			list[k] = list[k].Unmap()
		}
		if len(list) > 0 {
			slices.SortFunc(list, netip.Addr.Compare)
			addresses[hosts[i]] = slices.Compact(list)
		}
	}
	return errors.Join(failed...)
}

// hurry asks for an early lookup. n can be nil.
func (n *names) hurry() {
	if n == nil {
		return
	}
	select {
	case n.soon <- struct{}{}:
	default:
	}
}

// explain adds the error of the last lookups to that of a request without endpoints. n can be nil.
func (n *names) explain(err error) error {
	if n == nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.failure == nil {
		return err
	}
	return fmt.Errorf("%w: %v", err, n.failure)
}

// dialAt makes dial connect to one address, whatever the host is.
func dialAt(ip netip.Addr, dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		return dial(ctx, network, net.JoinHostPort(ip.String(), port))
	}
}
