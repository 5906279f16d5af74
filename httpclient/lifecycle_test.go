package httpclient

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/test/bufconn"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

// inMemory returns a config for a server in memory, and the number of its open connections.
func inMemory(t *testing.T, http2 bool, h http.HandlerFunc) (Config, *atomic.Int64) {
	var open atomic.Int64
	var protocols http.Protocols
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	l := bufconn.Listen(1 << 16)
	s := &http.Server{Handler: h, Protocols: &protocols, ConnState: func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
	}}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { time.Sleep(time.Hour); s.Close() })
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return l.DialContext(ctx) }
	return Config{Endpoints: []Endpoint{{URL: "a"}}, Policy: quick(), Base: &http.Transport{Protocols: &protocols, DialContext: dial}}, &open
}

func TestTransport_aRequestWithAConnectionMayHaveBeenSent(t *testing.T) {
	c, _, rec := newClient(t, Config{Endpoints: []Endpoint{{URL: "a"}}, Base: roundTripper(func(r *http.Request) (*http.Response, error) {
		trace := httptrace.ContextClientTrace(r.Context())
		trace.GetConn("a")
		trace.GotConn(httptrace.GotConnInfo{})
		return nil, context.DeadlineExceeded
	})})
	_, _, err := do(c, "POST", "")
	require.Error(t, err)
	require.Equal(t, []retry.Class{retry.Failed}, rec.attempt)
}

func TestTransport_keepsNetHTTPFromReplaying(t *testing.T) {
	for _, noRetry := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			var paid atomic.Int64
			config, _ := inMemory(t, false, func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/pay" {
					paid.Add(1)
					panic(http.ErrAbortHandler)
				}
				time.Sleep(time.Second)
			})
			config.Idempotent = func(*http.Request) bool { return noRetry }
			c, _, _ := newClient(t, config)
			for range 2 {
				go func() { _, _, _ = do(c, "GET", "") }()
			}
			time.Sleep(2 * time.Second)
			ctx := t.Context()
			if noRetry {
				ctx = retry.WithNoRetry(ctx)
			}
			r, _ := http.NewRequestWithContext(ctx, "GET", "http://catalog/pay", nil)
			_, _, err := send(c, r)
			synctest.Wait()
			require.ErrorIs(t, err, errBroken)
			require.EqualValues(t, 1, paid.Load())
		})
	}
}

func TestHedge_aFailedBackupLeavesNothingBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var n atomic.Int64
		config, _ := inMemory(t, false, func(w http.ResponseWriter, _ *http.Request) {
			switch n.Add(1) {
			case 31:
				time.Sleep(time.Second)
			case 32:
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		began := time.Now()
		config.Balance = &balance.Config{Clock: func() time.Duration { return time.Since(began) }}
		config.Hedge = &retry.HedgeConfig{MaxExtraLoad: 0.5}
		c, _, rec := newClient(t, config)
		for range 31 {
			_, _, err := do(c, "GET", "")
			require.NoError(t, err)
		}
		require.Equal(t, []retry.Class{retry.Failed, retry.Success}, rec.attempt[30:])
	})
}

func TestTransport_totalIncludesTheWaitForEndpoints(t *testing.T) {
	for _, arrival := range []time.Duration{time.Second, time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			config, _ := inMemory(t, false, hang)
			config.WaitForEndpoints, config.Policy.Total = time.Hour, 2*time.Second
			c, tr, _ := newClient(t, config)
			require.NoError(t, tr.Update(nil))
			time.AfterFunc(arrival, func() { _ = tr.Update(config.Endpoints) })
			began := time.Now()
			_, _, err := do(c, "GET", "")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, 2*time.Second, time.Since(began))
		})
	}
}

func TestConnectLimit_waitingIsNotTheEndpointsFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config, _ := inMemory(t, false, hang)
		config.Balance, config.Policy.PerAttempt = &balance.Config{ConnectLimit: balance.NewConnectLimit(1)}, time.Second
		c, tr, _ := newClient(t, config)
		release, _ := config.Balance.ConnectLimit.Acquire(nil)
		for failures := range 2 {
			_, _, err := do(c, "POST", "")
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.EqualValues(t, failures, tr.Balancer().Stats().Results[balance.Failure])
			release()
		}
	})
}

func TestTransport_aBrokenBodyIsAFailure(t *testing.T) {
	for timeout, want := range map[time.Duration]error{0: io.ErrUnexpectedEOF, time.Second: errReadTimeout} {
		bubble.Test(t, func(t *testing.T) {
			config, _ := inMemory(t, false, func(w http.ResponseWriter, _ *http.Request) {
				w.(http.Flusher).Flush()
				time.Sleep(time.Minute)
				panic(http.ErrAbortHandler)
			})
			config.Methods = map[string]Method{"/": {ReadTimeout: timeout}}
			c, _, rec := newClient(t, config)
			_, _, err := do(c, "GET", "")
			require.ErrorIs(t, err, want)
			require.Equal(t, []retry.Class{retry.Failed}, rec.attempt)
			require.Equal(t, []retry.Class{retry.Failed}, rec.logical)
		})
	}
}

func TestTransport_closesHTTP2ConnectionsOfRemovedEndpoints(t *testing.T) {
	for _, wrapped := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			config, open := inMemory(t, true, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) })
			if wrapped {
				config.Base = struct{ *http.Transport }{config.Base.(*http.Transport)}
			}
			c, tr, _ := newClient(t, config)
			time.AfterFunc(time.Second, func() { _ = tr.Update(nil) })
			_, _, err := do(c, "POST", "")
			require.NoError(t, err)
			time.Sleep(time.Second)
			require.Zero(t, open.Load())
		})
	}
}

func TestTransport_aCallersDeadlineCountsOnlyIfTheBodyStalls(t *testing.T) {
	for name, c := range map[string]struct {
		server, caller time.Duration
		failures       uint64
	}{"slow reader": {time.Minute, 2 * time.Second, 0}, "long body": {70 * time.Millisecond, 0, 0}, "stall": {time.Minute, 0, 1}} {
		bubble.Test(t, func(t *testing.T) {
			config, _ := inMemory(t, false, func(w http.ResponseWriter, _ *http.Request) {
				for range 20 {
					_, _ = io.WriteString(w, "x")
					w.(http.Flusher).Flush()
					time.Sleep(c.server)
				}
			})
			_, tr, _ := newClient(t, config)
			// Like http.Client.Timeout, a cause makes net/http return an error that is not a timeout.
			ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, io.ErrNoProgress)
			defer cancel()
			r, _ := http.NewRequestWithContext(ctx, "GET", "http://catalog/", nil)
			resp, err := tr.RoundTrip(r)
			require.NoError(t, err)
			defer resp.Body.Close()
			time.Sleep(c.caller)
			_, err = io.ReadAll(resp.Body)
			require.ErrorIs(t, err, context.DeadlineExceeded, name)
			require.Equal(t, c.failures, tr.Balancer().Stats().Results[balance.Failure], name)
		})
	}
}

func TestRetryAfter_ofOneServerDoesNotHoldForOthers(t *testing.T) {
	for code, attempts := range map[int]int{503: 2, 429: 1} {
		c, _, rec := newClient(t, Config{Endpoints: []Endpoint{{URL: "a"}, {URL: "b"}}, Base: roundTripper(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: code, Header: http.Header{"Retry-After": {"86400"}}, Body: http.NoBody}, nil
		})})
		_, _, err := do(c, "GET", "")
		require.NoError(t, err)
		require.Len(t, rec.attempt, attempts, "status %d", code)
	}
}

func TestPing_sparesAFullPool(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		config, _ := inMemory(t, false, func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) })
		config.Base.(*http.Transport).MaxConnsPerHost = 1
		c, tr, _ := newClient(t, config)
		r := newRequest(t, "GET", "http://catalog/", nil)
		go func() { _, _, _ = send(c, r) }()
		synctest.Wait()
		require.Equal(t, balance.Ignored, tr.ping(tr.Balancer().Nodes()[0].Value().(*pool), *r.URL, time.Second))
	})
}
