package httpclient

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/retry"
)

// A server dies with requests under way, stays away for 7 s and comes back. The
// balancer's clock is moved by hand, the sockets are real.
func TestTransport_aRestartedServerIsUsedAgainWithinSeconds(t *testing.T) {
	const callers, step = 48, time.Second
	var died atomic.Bool
	var served atomic.Int64
	var underWay sync.WaitGroup
	crash := make(chan struct{})
	hold := func(http.ResponseWriter, *http.Request) {
		if !died.Load() {
			underWay.Done()
			<-crash
		}
	}
	serve := func(l net.Listener) *http.Server {
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			hold(w, r)
			served.Add(1)
		})}
		go s.Serve(l)
		return s
	}
	l, err := net.Listen("tcp", ports.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().String()
	first := serve(l)
	defer first.Close()

	var now atomic.Int64
	now.Store(int64(time.Minute))
	b := DefaultBalance()
	b.Clock = func() time.Duration { return time.Duration(now.Load()) }
	client, _, _ := newClient(t, Config{Endpoints: append(urls(start(t, hold), start(t, hold)), Endpoint{URL: "http://" + address}), Balance: &b})
	round := func() (done *sync.WaitGroup) {
		done = &sync.WaitGroup{}
		for range callers {
			done.Go(func() {
				if code, _, err := do(client, "GET", ""); code != 200 || err != nil {
					t.Errorf("%d, %v", code, err)
				}
			})
		}
		return done
	}
	underWay.Add(callers)
	done := round()
	underWay.Wait()
	died.Store(true)
	first.Close()
	close(crash)
	done.Wait()
	for range 7 * time.Second / step {
		now.Add(int64(step))
		round().Wait()
	}
	if l, err = net.Listen("tcp", address); err != nil {
		t.Fatal(err)
	}
	defer serve(l).Close()
	served.Store(0)
	for away := time.Duration(0); served.Load() == 0; away += step {
		if away > 15*time.Second {
			t.Fatalf("not used %v after it was back", away)
		}
		now.Add(int64(step))
		round().Wait()
	}
}

// roundTripper is a base transport.
type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestHedge_theRequestIsTheCallersOnceItHasAResponse(t *testing.T) {
	var n atomic.Int32
	backup, changed, seen := make(chan struct{}), make(chan struct{}), make(chan string, 1)
	base := roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.URL.Path != "/items" { // An attempt of the warm-up can arrive late.
			if n.Add(1) == 1 {
				<-backup
			} else {
				close(backup)
				<-changed
				body, err := io.ReadAll(r.Body)
				seen <- r.URL.Path + " " + r.Header.Get("Key") + " " + string(body)
				if err == nil {
					t.Error("the backup can still read what the caller may have changed")
				}
			}
		}
		return &http.Response{StatusCode: 200, Header: http.Header{}, Body: http.NoBody, Request: r}, nil
	})
	client, _, _ := newClient(t, Config{
		Endpoints: []Endpoint{{URL: "http://a"}, {URL: "http://b"}}, Base: base,
		Hedge: &retry.HedgeConfig{MaxExtraLoad: 0.9, MinDelay: time.Millisecond, MinSamples: 20},
	})
	for range 60 {
		if _, _, err := do(client, "PUT", "data"); err != nil {
			t.Fatal(err)
		}
	}
	r, err := http.NewRequest("PUT", "http://catalog/old", strings.NewReader("old"))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Key", "old")
	// Not through http.Client, which makes a copy of some requests.
	resp, err := client.Transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	r.Header.Set("Key", "new")
	r.URL.Path = "/new"
	close(changed)
	if got := <-seen; got != "/old old " {
		t.Errorf("the backup sends %q", got)
	}
}
