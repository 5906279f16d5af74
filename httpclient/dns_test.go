package httpclient

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// zone is a name server that gives all names the same addresses, and a network in which servers have those.
type zone struct {
	mu        sync.Mutex
	addresses []string
	servers   map[string]*httptest.Server
}

func (z *zone) set(addresses ...string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.addresses = addresses
}

func (z *zone) serve(pipe net.Conn) {
	conn := &dns.Conn{Conn: pipe}
	defer conn.Close()
	query, err := conn.ReadMsg()
	if err != nil {
		return
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	m := new(dns.Msg).SetReply(query)
	m.Authoritative = true
	if len(z.addresses) == 0 {
		m.Rcode = dns.RcodeNameError
	}
	for _, a := range z.addresses {
		if q := query.Question[0]; q.Qtype == dns.TypeA {
			m.Answer = append(m.Answer, &dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, A: net.ParseIP(a)})
		}
	}
	_ = conn.WriteMsg(m)
}

// newZone starts servers with a certificate for *.example.com, which answer with their addresses.
func newZone(t *testing.T, addresses ...string) (*zone, Config) {
	z := &zone{servers: map[string]*httptest.Server{}}
	var base *http.Transport
	for _, a := range addresses {
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, a) }))
		t.Cleanup(s.Close)
		z.servers[a+":8443"] = s
		base = s.Client().Transport.(*http.Transport).Clone()
	}
	base.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, z.servers[address].Listener.Addr().String())
	}
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go z.serve(server)
		return client, nil
	}}
	return z, Config{Endpoints: []Endpoint{{URL: "https://catalog.example.com:8443"}}, Base: base, DNS: &DNS{Interval: time.Second, Resolver: resolver}}
}

func openTransport(t *testing.T, c Config) *Transport {
	transport, err := New(c)
	require.NoError(t, err)
	t.Cleanup(transport.Close)
	return transport
}

func whoAnswers(transport *Transport) (string, error) {
	resp, err := (&http.Client{Transport: transport}).Get("https://catalog/")
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func whoAnswersMany(t *testing.T, transport *Transport) map[string]bool {
	all := map[string]bool{}
	for range 60 {
		who, err := whoAnswers(transport)
		require.NoError(t, err)
		all[who] = true
	}
	return all
}

func TestDNS_requestsFollowTheAddressesOfAName(t *testing.T) {
	t.Parallel()
	z, c := newZone(t, "192.0.2.1", "192.0.2.2", "192.0.2.3")
	z.set("192.0.2.1", "192.0.2.2", "192.0.2.2")
	transport := openTransport(t, c)
	require.Equal(t, map[string]bool{"192.0.2.1": true, "192.0.2.2": true}, whoAnswersMany(t, transport))

	z.set("192.0.2.3", "192.0.2.2")
	await.True(t, "the new address is used", func() bool { return whoAnswersMany(t, transport)["192.0.2.3"] })
	require.NotContains(t, whoAnswersMany(t, transport), "192.0.2.1")

	z.set()
	await.True(t, "a lookup has failed", func() bool { return transport.names.explain(io.EOF) != io.EOF })
	require.Len(t, whoAnswersMany(t, transport), 2)
}

func TestDNS_aFailedConnectionCausesALookup(t *testing.T) {
	t.Parallel()
	z, c := newZone(t, "192.0.2.1", "192.0.2.2")
	c.DNS.Interval = time.Hour
	z.set("192.0.2.1")
	transport := openTransport(t, c)
	z.set("192.0.2.2")
	z.servers["192.0.2.1:8443"].Close()
	await.NoError(t, "the new address is used", func() error {
		_, err := whoAnswers(transport)
		return err
	})
}

func TestDNS_aNameWithoutAddressesFailsRequestsUntilItHasOne(t *testing.T) {
	t.Parallel()
	z, c := newZone(t, "192.0.2.1")
	_, err := whoAnswers(openTransport(t, c))
	require.ErrorIs(t, err, balance.ErrNoEndpoints)
	require.ErrorContains(t, err, "lookup catalog.example.com")

	c.WaitForEndpoints = await.Limit
	transport := openTransport(t, c)
	z.set("192.0.2.1")
	require.Len(t, whoAnswersMany(t, transport), 1)
}

func TestDNS_certificatesAreCheckedAgainstTheName(t *testing.T) {
	z, c := newZone(t, "192.0.2.1")
	c.Policy = quick()
	z.set("192.0.2.1")
	transport := openTransport(t, c)
	require.Len(t, whoAnswersMany(t, transport), 1)
	require.NoError(t, transport.Update([]Endpoint{{URL: "https://catalog.example.org:8443"}}))
	_, err := whoAnswers(transport)
	require.ErrorContains(t, err, "not catalog.example.org")
}

func TestDNS_refusesWhatItCouldNotFollow(t *testing.T) {
	for want, change := range map[string]func(*Config){
		"interval":        func(c *Config) { c.DNS.Interval = time.Millisecond },
		"set Config.DNS":  func(c *Config) { c.Endpoints[0].URL = "dns:///catalog:80" },
		"proxy":           func(c *Config) { c.Base.(*http.Transport).Proxy = http.ProxyURL(&url.URL{Host: "proxy"}) },
		"*http.Transport": func(c *Config) { c.Base = struct{ http.RoundTripper }{c.Base} },
	} {
		_, c := newZone(t, "192.0.2.1")
		change(&c)
		_, err := New(c)
		require.ErrorContains(t, err, want)
	}
}
