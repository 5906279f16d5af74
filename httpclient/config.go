package httpclient

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// Endpoint is a server.
type Endpoint struct {
	// URL is the scheme and host, such as "http://10.0.0.1:8080". The default
	// scheme is http, which fails https requests with ErrNotEncrypted. A path or
	// query is an error.
	URL string
	// Weight is the share of requests relative to other endpoints. 0 means 1.
	Weight float64
}

// Config has the settings of a Transport.
type Config struct {
	// Service is the host name in the URLs of requests that go to the
	// endpoints, such as "catalog" for http://catalog/items. Requests to other
	// hosts, such as redirects, are passed to Base unchanged. If Service is
	// empty, all requests go to the endpoints.
	Service string
	// Endpoints is the initial set. Update replaces it.
	Endpoints []Endpoint
	// DNS, if not nil, balances over all addresses of the endpoints' host names, and follows them. Otherwise a name
	// is one endpoint, whose connections go to the first address that works.
	DNS *DNS
	// Replicas is the number of connection pools for each endpoint, up to 64; 0
	// means 1. Each has its own load and health. Use it with HTTP/2, where a
	// pool normally has a single connection.
	Replicas int
	// Ping, if not nil, detects endpoints that have stopped answering.
	Ping *Ping
	// WaitForEndpoints is how long a request waits while there are no
	// endpoints. 0 means that it fails immediately. Policy.Total includes this
	// wait, and Policy.PerAttempt does not.
	WaitForEndpoints time.Duration
	// Balance determines how endpoints are selected. The default is
	// balance.DefaultConfig, with which your own should start.
	Balance *balance.Config
	// Policy determines how often and when requests are retried. The default is
	// retry.DefaultPolicy. Its timeouts apply until the header of the response
	// has arrived.
	Policy *retry.Policy
	// Budget limits retries. The default is retry.DefaultBudget.
	Budget *retry.Budget
	// Hedge, if not nil, sends a backup request if the answer to an idempotent
	// request takes unusually long.
	Hedge *retry.HedgeConfig
	// Idempotent reports whether a request can be processed twice without harm.
	// The default is the function Idempotent.
	Idempotent func(*http.Request) bool
	// Classify classifies results. The default is the function Classify.
	Classify func(Result) retry.Class
	// Methods has settings for individual kinds of requests, which share the
	// endpoints and the budget. The keys are patterns of http.ServeMux, such as
	// "GET /items/{id}", "POST /" or "/search/", and the most specific one applies.
	// The pattern is also the route of its requests.
	Methods map[string]Method
	// Admission, if not nil, drops requests with retry.ErrDropped while the servers
	// refuse most of them.
	Admission *retry.AdmissionConfig
	// Observe, if not nil, returns the observer of a route. It is called when
	// the route is first used. Route returns the route of a request, by default
	// its method. There should be few routes; after the first 1000, all others
	// count as "other".
	Observe func(route string) retry.Observer
	Route   func(*http.Request) string
	// Base sends the attempts. The default is a copy of http.DefaultTransport
	// with 100 idle connections per endpoint and without a proxy. An
	// *http.Transport is cloned for each pool, which leaves out what was added
	// with RegisterProtocol. Any other type is shared, and rules out Replicas and
	// Balance.ConnectLimit. Its CloseIdleConnections, if it has one, is called
	// when an endpoint has been removed.
	Base http.RoundTripper
	// Rand returns uniform numbers in [0, 1). It can be replaced in tests.
	Rand func() float64
}

// DefaultBalance returns balance.DefaultConfig.
func DefaultBalance() balance.Config {
	return balance.DefaultConfig()
}

// Transport is an http.RoundTripper. It is safe for concurrent use. Close it
// when it is no longer needed.
type Transport struct {
	config   Config
	balancer *balance.Balancer
	clock    balance.Clock
	budget   *retry.Budget
	base     http.RoundTripper
	lifetime context.Context // ends with Close
	stop     context.CancelFunc
	names    *names // nil without Config.DNS

	mu      sync.Mutex
	changed chan struct{} // closed by the next Update

	admission *retry.Admission
	patterns  http.ServeMux
	methods   map[string]*method // by pattern
	fallback  method             // for requests that match no pattern

	routes struct {
		sync.RWMutex
		list map[string]*method
	}
}

// target is where an endpoint's requests go.
type target struct {
	scheme, host string
	ip           netip.Addr // one address of the host, if DNS has chosen it
}

// name returns the host without its port.
func (at target) name() string { return (&url.URL{Host: at.host}).Hostname() }

// String identifies the target in the balancer.
func (at target) String() string {
	if at.ip.IsValid() {
		return at.scheme + "://" + at.host + " at " + at.ip.String()
	}
	return at.scheme + "://" + at.host
}

// parse reads an endpoint's URL.
func (e Endpoint) parse() (target, error) {
	text := e.URL
	if !strings.Contains(text, "://") {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return target{}, fmt.Errorf("httpclient: endpoint %q is not a URL: %w", e.URL, err)
	case u.Scheme == "dns":
		return target{}, fmt.Errorf("httpclient: endpoint %q must have the scheme http or https; set Config.DNS to follow its name", e.URL)
	case u.Scheme != "http" && u.Scheme != "https":
		return target{}, fmt.Errorf("httpclient: endpoint %q has scheme %q; it must be http or https", e.URL, u.Scheme)
	case u.Host == "" || u.Hostname() == "":
		return target{}, fmt.Errorf("httpclient: endpoint %q has no host", e.URL)
	case u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" || u.User != nil:
		return target{}, fmt.Errorf("httpclient: endpoint %q must have only a scheme and a host", e.URL)
	}
	return target{scheme: u.Scheme, host: u.Host}, nil
}

// New creates a Transport. If the configuration is invalid, the error says
// which part.
func New(c Config) (*Transport, error) {
	t := &Transport{config: c, budget: c.Budget, base: c.Base, changed: make(chan struct{})}
	if t.config.Rand == nil {
		t.config.Rand = rand.Float64
	}
	if t.config.Idempotent == nil {
		t.config.Idempotent = Idempotent
	}
	if t.config.Classify == nil {
		t.config.Classify = Classify
	}
	if t.config.Route == nil {
		t.config.Route = func(r *http.Request) string { return r.Method }
	}
	if c.WaitForEndpoints < 0 {
		return nil, fmt.Errorf("httpclient: wait for endpoints is %v; it must not be negative", c.WaitForEndpoints)
	}
	b := DefaultBalance()
	if c.Balance != nil {
		b = *c.Balance
	}
	if b.Connections != nil {
		return nil, errors.New("httpclient: the balance config must not set Connections, because net/http manages them")
	}
	if b.Name == "" {
		b.Name = c.Service
	}
	if b.Clock == nil {
		b.Clock = balance.SystemClock
	}
	t.clock = b.Clock
	if t.budget == nil {
		var err error
		if t.budget, err = retry.NewBudget(retry.DefaultBudget()); err != nil {
			return nil, err
		}
	}
	if err := t.useMethods(); err != nil {
		return nil, err
	}
	if c.Admission != nil {
		var err error
		if t.admission, err = retry.NewAdmission(*c.Admission, t.clock()); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(t.usePools(&b), t.usePings(&b), t.useDNS()); err != nil {
		return nil, err
	}
	var err error
	if t.balancer, err = balance.New(b); err != nil {
		return nil, err
	}
	t.lifetime, t.stop = context.WithCancel(context.Background())
	if err := t.Update(c.Endpoints); err != nil {
		t.stop()
		t.balancer.Close()
		return nil, err
	}
	if t.names != nil {
		go t.followNames()
	}
	if b.Ping != nil || b.Probation > 0 {
		go t.tick()
	}
	return t, nil
}

// Update replaces the set of endpoints. Endpoints that were already in the set
// keep their load and history. Requests to removed endpoints can finish. If an
// endpoint is invalid, the error names it and the set does not change.
func (t *Transport) Update(endpoints []Endpoint) error {
	if t.names == nil {
		return t.use(endpoints, nil)
	}
	t.names.updating.Lock()
	defer t.names.updating.Unlock()
	return t.resolve(endpoints, false)
}

// use gives the balancer a set of endpoints. A host name among addresses stands for those.
func (t *Transport) use(endpoints []Endpoint, addresses map[string][]netip.Addr) error {
	var list []balance.Endpoint
	for _, e := range endpoints {
		at, err := e.parse()
		if err != nil {
			return err
		}
		ips, followed := addresses[at.name()]
		if !followed {
			ips = []netip.Addr{{}}
		}
		for _, at.ip = range ips {
			for replica := range max(t.config.Replicas, 1) {
				list = append(list, balance.Endpoint{Address: at.String(), Replica: replica, Weight: e.Weight, Value: &pool{target: at}})
			}
		}
	}
	if err := t.balancer.Update(list); err != nil {
		return err
	}
	t.mu.Lock()
	close(t.changed)
	t.changed = make(chan struct{})
	t.mu.Unlock()
	return nil
}

// Balancer returns the balancer, for metrics and status pages.
func (t *Transport) Balancer() *balance.Balancer { return t.balancer }

// Budget returns the budget of retries.
func (t *Transport) Budget() *retry.Budget { return t.budget }

// Close closes idle connections and rejects further requests. Requests in
// progress can finish.
func (t *Transport) Close() {
	t.balancer.Close()
	t.stop()
	t.CloseIdleConnections()
}

// CloseIdleConnections is called by http.Client.CloseIdleConnections.
func (t *Transport) CloseIdleConnections() {
	for _, n := range t.balancer.Nodes() {
		if p := n.Value().(*pool); p.own {
			closeIdle(p.base)
		}
	}
	closeIdle(t.base)
}

// Idempotent returns true for the methods that RFC 9110 defines as idempotent,
// and for requests with an Idempotency-Key.
func Idempotent(r *http.Request) bool {
	return slices.Contains([]string{"", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete}, r.Method) ||
		r.Header.Get("Idempotency-Key") != ""
}
