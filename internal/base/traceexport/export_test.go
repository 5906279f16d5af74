package traceexport

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckEndpoint_refusesWhatTheExporterWouldMisread(t *testing.T) {
	for _, bad := range []string{"", "127.0.0.1:4318", "collector:4318", "grpc://collector", "http://:1", "http://u:secret@collector", "http://collector?key=secret"} {
		err := CheckEndpoint(bad)
		require.Error(t, err, bad)
		require.NotContains(t, err.Error(), "secret")
	}
	require.NoError(t, CheckEndpoint("https://collector/otlp/v1/traces"))
}

func TestProvider_reportsEachOutageOnce(t *testing.T) {
	var status, outages atomic.Int32
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer collector.Close()
	p, err := New(Options{Endpoint: collector.URL, Failed: func(error) { outages.Add(1) }})
	require.NoError(t, err)
	defer p.Close(retryFor)
	for _, step := range []struct{ status, outages int32 }{{200, 0}, {403, 1}, {403, 1}, {200, 1}, {403, 2}} {
		status.Store(step.status)
		_, span := p.Tracer("test").Start(t.Context(), "span")
		span.End()
		require.NoError(t, p.ForceFlush(t.Context()))
		require.Equal(t, step.outages, outages.Load())
	}
}
