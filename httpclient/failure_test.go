package httpclient

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/retry"
)

// deadAddress is where nobody listens.
func deadAddress(t testing.TB) string {
	return "http://" + ports.Address(t)
}

func TestTransport_deadEndpoints(t *testing.T) {
	b := DefaultBalance()
	client, tr, rec := newClient(t, Config{Endpoints: []Endpoint{{URL: deadAddress(t)}, {URL: deadAddress(t)}}, Balance: &b, Budget: retry.EmptyBudget()})
	_, _, err := do(client, "POST", "x")
	if err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("got %v", err)
	}
	if rec.counts[retry.CountConnects] != 25 || tr.Balancer().Stats().MarkedUnreachable == 0 {
		t.Errorf("counts %v; unreachable %d", rec.counts, tr.Balancer().Stats().MarkedUnreachable)
	}
}

func TestTransport_brokenConnections(t *testing.T) {
	// The handler dies, and with it the connection.
	bad := start(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	good := start(t, nil)
	client, _, _ := newClient(t, Config{Endpoints: urls(bad, good)})
	for range 50 {
		if code, _, err := do(client, "GET", ""); code != 200 || err != nil {
			t.Fatal(code, err)
		}
	}
	client, _, rec := newClient(t, Config{Endpoints: urls(bad)})
	if _, _, err := do(client, "POST", "x"); err == nil {
		t.Error("no error")
	}
	if !slices.Equal(rec.attempt, []retry.Class{retry.Failed}) {
		t.Errorf("classes %v: what is not idempotent may have been done", rec.attempt)
	}
}

// hang waits until the caller is gone, which shows once the body has been read.
func hang(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

func TestTransport_timeouts(t *testing.T) {
	const perAttempt, total = 5 * time.Second, 12 * time.Second
	serve := func(t *testing.T, h http.HandlerFunc) (*http.Client, *Transport, *recorder) {
		config, _ := inMemory(t, false, h)
		config.Policy.Retry = retry.Limit(retry.Every(nil), 9)
		config.Policy.PerAttempt = perAttempt
		config.Policy.Total = total
		return newClient(t, config)
	}
	for method, want := range map[string]struct {
		attempts int64
		took     time.Duration
	}{"GET": {3, total}, "POST": {1, perAttempt}} {
		t.Run(method, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var attempts atomic.Int64
				client, tr, rec := serve(t, func(w http.ResponseWriter, r *http.Request) {
					attempts.Add(1)
					hang(w, r)
				})
				began := time.Now()
				_, _, err := do(client, method, "x")
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Equal(t, want.took, time.Since(began))
				require.Equal(t, want.attempts, attempts.Load())
				require.EqualValues(t, want.attempts-1, rec.counts[retry.CountRetries])
				require.Equal(t, []retry.Class{retry.Failed}, rec.logical)
				require.Zero(t, tr.Balancer().Stats().Outstanding)
				require.NotZero(t, tr.Balancer().Stats().Results[balance.Failure])
			})
		})
	}
	t.Run("an attempt ends with the head of the answer", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			client, _, _ := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(200)
				w.(http.Flusher).Flush()
				time.Sleep(3 * perAttempt)
				_, _ = io.WriteString(w, "late")
			})
			_, text, err := do(client, "GET", "")
			require.NoError(t, err)
			require.Equal(t, "late", text)
		})
	})
}

func TestTransport_aCallerWhoLeavesIsIgnored(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	s := start(t, func(w http.ResponseWriter, r *http.Request) { cancel(); hang(w, r) })
	client, tr, rec := newClient(t, Config{Endpoints: urls(s)})
	r, _ := http.NewRequestWithContext(ctx, "GET", "http://catalog/", nil)
	if _, _, err := send(client, r); !errors.Is(err, context.Canceled) || !slices.Equal(rec.logical, []retry.Class{retry.Ignored}) {
		t.Errorf("%v, %v", err, rec.logical)
	}
	if got := tr.Balancer().Stats(); got.Results[balance.Ignored] != 1 {
		t.Errorf("results %v", got.Results)
	}
	// Also while waiting for the next attempt.
	s = start(t, nack)
	p := quick()
	p.RequeueWait = retry.Constant(time.Hour)
	client, _, rec = newClient(t, Config{Endpoints: urls(s), Policy: p})
	ctx, cancel = context.WithCancel(t.Context())
	time.AfterFunc(30*time.Millisecond, cancel)
	r, _ = http.NewRequestWithContext(ctx, "GET", "http://catalog/", nil)
	if _, _, err := send(client, r); !errors.Is(err, context.Canceled) || !slices.Equal(rec.logical, []retry.Class{retry.Ignored}) {
		t.Errorf("%v, %v", err, rec.logical)
	}
}

// A base that does not trace: nothing is known of what it wrote.
type opaque struct{ calls atomic.Int64 }

func (o *opaque) RoundTrip(r *http.Request) (*http.Response, error) {
	o.calls.Add(1)
	if r.Body != nil {
		r.Body.Close()
	}
	return nil, errors.New("broken pipe")
}

func TestTransport_doesNotTrustABaseThatSaysNothing(t *testing.T) {
	o := &opaque{}
	client, _, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: "x"}}, Base: o})
	if _, _, err := do(client, "POST", "x"); err == nil || o.calls.Load() != 1 {
		t.Errorf("%v after %d attempts", err, o.calls.Load())
	}
	o.calls.Store(0)
	if _, _, err := do(client, "GET", ""); err == nil || o.calls.Load() != 3 {
		t.Errorf("%v after %d attempts", err, o.calls.Load())
	}
}
