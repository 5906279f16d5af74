package clientmetrics

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/httpclient"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/grpcretry"
)

func TestFailureType_hasFewValues(t *testing.T) {
	for want, err := range map[string]error{
		"no_endpoints": balance.ErrNoEndpoints,
		"dns":          &net.OpError{Op: "dial", Err: &net.DNSError{}},
		"connect":      &net.OpError{Op: "dial", Err: io.EOF},
		"tls":          tls.RecordHeaderError{},
		"timeout":      context.DeadlineExceeded,
		"cancelled":    context.Canceled,
		"connection":   io.ErrUnexpectedEOF,
		"other":        status.Error(12345, "made up"),
	} {
		require.Equal(t, want, failureType(fmt.Errorf("wrapped: %w", err)))
	}
}

func TestFailureType_knowsHTTP2Resets(t *testing.T) {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	s.EnableHTTP2 = true
	s.StartTLS()
	defer s.Close()
	_, err := s.Client().Get(s.URL)
	require.Equal(t, "reset", failureType(err))
	for _, text := range []string{"client connection lost", "server sent GOAWAY and closed the connection"} {
		require.Equal(t, "connection", failureType(fmt.Errorf("http2: %s", text)))
	}
}

func expectValues(t *testing.T, m *Metrics, values map[string]float64) {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(m)
	for metric, want := range values {
		require.Equal(t, want, value(t, reg, prefix+metric), metric)
	}
}

func TestFailures_areCountedByTypeThroughBothAdapters(t *testing.T) {
	m := New("c", nil)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }))
	defer s.Close()
	transport, err := httpclient.New(httpclient.Config{
		Endpoints: []httpclient.Endpoint{{URL: s.URL}}, Observe: m.Method, Hedge: &retry.HedgeConfig{MaxExtraLoad: 0.01},
	})
	require.NoError(t, err)
	defer transport.Close()
	resp, err := (&http.Client{Transport: transport}).Get("http://catalog")
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())

	client, err := grpcretry.New(grpcretry.Config{Observe: m.Method, Admission: new(retry.DefaultAdmission())})
	require.NoError(t, err)
	require.Error(t, client.Unary(t.Context(), "/a/B", nil, nil, nil, func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
		return status.Error(codes.Internal, "broken")
	}))
	expectValues(t, m, map[string]float64{
		`attempt_failures_total{client="c",method="GET",type="http_502"}`:       3,
		`request_failures_total{client="c",method="GET",type="http_502"}`:       1,
		`hedge_delay_seconds{client="c",method="GET"}`:                          math.Inf(1),
		`request_failures_total{client="c",method="/a/B",type="grpc_Internal"}`: 1,
		`admission_accepted_ratio{client="c",method="/a/B"}`:                    1,
	})
}

func TestMetrics_showDeadlinesHedgingAndAdmission(t *testing.T) {
	m := New("c", nil)
	r, err := retry.NewRetrier(retry.Policy{Total: time.Minute}, nil, m.Method("m"), func() float64 { return 0 })
	require.NoError(t, err)
	admission, err := retry.NewAdmission(retry.AdmissionConfig{Window: time.Second, Threshold: 0.5, MaxDrop: 0.5}, 0)
	require.NoError(t, err)
	hedger, err := retry.NewHedger(retry.HedgeConfig{MaxExtraLoad: 0.1, MinDelay: time.Second, BlindStart: true}, nil, 0)
	require.NoError(t, err)
	const now = time.Hour
	admission.Answered(now, true)
	r.BeginHedge(hedger, now)
	call := r.Begin(now, now+time.Second)
	require.False(t, call.Admit(admission, now))
	call.End(now, retry.NotRetryable)
	expectValues(t, m, map[string]float64{
		`short_deadlines_total{client="c",method="m"}`:                 1,
		`hedge_delay_seconds{client="c",method="m"}`:                   1,
		`admission_accepted_ratio{client="c",method="m"}`:              0,
		`dropped_total{client="c",method="m"}`:                         1,
		`request_failures_total{client="c",method="m",type="dropped"}`: 1,
	})
}

func TestFailureType_waitingInVainForAConnectionIsConnect(t *testing.T) {
	if got := failureType(status.Error(codes.DeadlineExceeded, "latest balancer error: connection refused")); got != "connect" {
		t.Error(got)
	}
}
