package httpclient

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestReplicas_haveAnHTTP2ConnectionEach(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Proto+" "+r.RemoteAddr)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	c, _, _ := newClient(t, Config{
		Endpoints: []Endpoint{{URL: s.URL}}, Replicas: 3, Base: s.Client().Transport, Balance: &balance.Config{Policy: balance.RoundRobin{}},
	})
	used := map[string]bool{}
	for range 9 {
		_, text, err := do(c, http.MethodGet, "")
		if err != nil || !strings.HasPrefix(text, "HTTP/2") {
			t.Fatal(text, err)
		}
		used[text] = true
	}
	if len(used) != 3 {
		t.Errorf("connections: %v", used)
	}
}

func TestProbation_outlastsAnEmptyUpdateButNotAFailure(t *testing.T) {
	s := start(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	c, tr, _ := newClient(t, Config{Endpoints: urls(s), Balance: &balance.Config{
		Probation: time.Hour, Accrual: balance.ConsecutiveFailures(1, balance.ConstantEjectionTime(time.Hour)),
	}})
	if err := tr.Update(nil); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		if _, _, err := do(c, method, ""); err != nil {
			t.Fatal(err)
		}
	}
	await.True(t, "the endpoint is removed", func() bool { return tr.Balancer().Stats().Size == 0 })
}

func TestConnectLimit_holdsDialsBackAndForgetsRequestsThatEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		fail := make(chan struct{})
		defer close(fail)
		c, tr, _ := newClient(t, Config{
			Endpoints: []Endpoint{{URL: "a"}}, Balance: &balance.Config{ConnectLimit: balance.NewConnectLimit(2)},
			Base: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
				dials.Add(1)
				<-fail
				return nil, errors.New("refused")
			}},
		})
		expect := func(started int64, waiting int) {
			t.Helper()
			synctest.Wait()
			if got := tr.Balancer().Stats().ConnectsWaiting; dials.Load() != started || got != waiting {
				t.Fatalf("%d dials and %d waiting, want %d and %d", dials.Load(), got, started, waiting)
			}
		}
		ctx, cancel := context.WithCancel(retry.WithNoRetry(t.Context()))
		for range 8 {
			r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://catalog", nil)
			go func() { _, _, _ = send(c, r) }()
		}
		expect(2, 6)
		fail <- struct{}{}
		expect(3, 5)
		time.Sleep(balance.SlowConnect)
		expect(5, 3)
		cancel()
		expect(5, 0)
		if n := tr.Balancer().NodeStats()[0]; n.FailedConnects != 1 || n.UnreachableFor != balance.SlowConnect {
			t.Errorf("%+v", n)
		}
	})
}

// freezable is a base on which the host "a" hangs while it is frozen.
type freezable struct{ frozen atomic.Bool }

func (f *freezable) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host == "a" && f.frozen.Load() {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return httptest.NewRecorder().Result(), nil
}

func TestPing_keepsRequestsFromASilentServer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var base freezable
		base.frozen.Store(true)
		c, tr, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: "a"}, {URL: "b"}}, Base: &base, Ping: &Ping{}})
		c.Timeout = time.Second
		time.Sleep(6 * time.Second)
		for range 30 {
			if _, _, err := do(c, http.MethodPost, ""); err != nil {
				t.Fatal(err)
			}
		}
		base.frozen.Store(false)
		time.Sleep(5 * time.Second)
		if s := tr.Balancer().Stats(); s.Open != 2 || s.MarkedSilent != 1 {
			t.Errorf("%+v", s)
		}
	})
}

func TestPing_needsAHandlerOnlyWithAPath(t *testing.T) {
	s := start(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) })
	for path, silent := range map[string]int{"": 0, "/healthz": 1} {
		_, tr, _ := newClient(t, Config{Endpoints: urls(s), Ping: &Ping{Path: path, Timeout: time.Hour}})
		await.True(t, "a ping has ended", func() bool { return tr.Balancer().Stats().Pings.Total > 0 })
		if got := tr.Balancer().Stats().Silent; got != silent {
			t.Errorf("path %q: %d silent, want %d", path, got, silent)
		}
	}
}

func TestNew_refusesBadPoolsAndPings(t *testing.T) {
	for want, c := range map[string]Config{
		"replicas is 65":          {Replicas: 65},
		"need an *http.Transport": {Replicas: 2, Base: &freezable{}},
		"ping path":               {Ping: &Ping{Path: "http://other/"}},
		"ping interval":           {Ping: &Ping{Interval: -1}},
		"use Config.Ping":         {Balance: &balance.Config{Ping: &balance.Ping{}}},
		"NewConnectLimit":         {Balance: &balance.Config{ConnectLimit: &balance.ConnectLimit{}}},
	} {
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
