package httpclient

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestMethods_haveTheirOwnPolicies(t *testing.T) {
	s := start(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })
	client, tr, _ := newClient(t, Config{Endpoints: urls(s), Hedge: &retry.HedgeConfig{MaxExtraLoad: 0.01}, Methods: map[string]Method{
		"GET /items/{id}": {Policy: &retry.Policy{Retry: retry.Filter(retry.Limit(retry.Every(nil), 4), retry.Is(StatusError(502)))}},
		"/items/":         {Policy: &retry.Policy{}, NoHedge: true},
		"POST /search":    {Idempotent: func(*http.Request) bool { return true }},
		"/final":          {Classify: func(Result) retry.Class { return retry.Failed }},
	}})
	for request, attempts := range map[[2]string]int64{
		{"GET", "/items/7"}: 5, {"", "/items/7"}: 5, {"GET", "//items/7"}: 5, {"PUT", "/items/7"}: 1,
		{"POST", "/search"}: 3, {"POST", "/other"}: 1, {"GET", "/final"}: 1, {"GET", ""}: 3,
	} {
		_, _, err := send(client, &http.Request{Method: request[0], URL: &url.URL{Scheme: "http", Host: "catalog", Path: request[1]}})
		require.NoError(t, err)
		require.Equal(t, attempts, s.calls.Swap(0), request)
	}
	require.Nil(t, tr.methods["/items/"].hedger)
	require.NotSame(t, tr.methods["/final"].hedger, tr.methods["POST /search"].hedger)
}

func TestMethods_invalidOnesAreNamed(t *testing.T) {
	for pattern, m := range map[string]Method{
		"GET": {}, "": {}, "/{y}": {}, "/a": {ReadTimeout: -1}, "/b": {Policy: &retry.Policy{Total: -1}}, "/c": {Hedge: &retry.HedgeConfig{}},
	} {
		_, err := New(Config{Methods: map[string]Method{"/{x}": {}, pattern: m}})
		require.ErrorContains(t, err, `method "`+pattern+`"`)
	}
}

func TestTransport_reportsPartialSuccesses(t *testing.T) {
	client, _, rec := newClient(t, Config{Endpoints: urls(start(t, nil)), Methods: map[string]Method{
		"/": {Fraction: func(*http.Response) float64 { return 0.5 }},
	}})
	_, _, err := do(client, "GET", "")
	require.NoError(t, err)
	require.Equal(t, []float64{0.5}, rec.partial)
}

func TestTransport_doesNotWaitForStalledBodies(t *testing.T) {
	s := start(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	client, _, _ := newClient(t, Config{Endpoints: urls(s), Methods: map[string]Method{"/feed": {ReadTimeout: time.Millisecond}}})
	client.Timeout = await.Limit

	resp, err := client.Get("http://catalog/items")
	require.NoError(t, err, "the bodies of failed attempts hold up the retries")
	resp.Body.Close()

	resp, err = client.Get("http://catalog/feed")
	require.NoError(t, err)
	defer resp.Body.Close()
	_, err = io.ReadAll(resp.Body)
	require.ErrorIs(t, err, errReadTimeout)
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestTransport_admissionDropsWhatWouldBeRefusedAndRecovers(t *testing.T) {
	var full atomic.Bool
	s := start(t, func(w http.ResponseWriter, _ *http.Request) {
		if full.Load() {
			Refuse(w, "full")
		} else {
			w.WriteHeader(http.StatusInternalServerError) // A failure is no refusal.
		}
	})
	var step atomic.Int64
	admission := retry.DefaultAdmission()
	admission.Window = time.Second
	client, _, _ := newClient(t, Config{
		Endpoints: urls(s), Admission: &admission, Policy: &retry.Policy{},
		Balance: &balance.Config{Clock: func() time.Duration { return time.Duration(step.Load()) * 100 * time.Millisecond }},
		Rand:    func() float64 { return float64(step.Load()%4) / 4 },
	})
	dropped := func() (n int64) {
		for range 40 {
			step.Add(1)
			if _, _, err := do(client, "POST", "x"); errors.Is(err, retry.ErrDropped) {
				require.Equal(t, retry.Never, retry.SignalOf(err))
				n++
			}
		}
		require.Equal(t, 40-n, s.calls.Swap(0))
		return n
	}
	for _, want := range []int64{30, 0} {
		full.Store(want > 0)
		dropped()
		require.Equal(t, want, dropped())
	}
}
