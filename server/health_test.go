package server

import (
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/net/sockets"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestHealth_addressServesOnlyProbesDespiteIdleConnections(t *testing.T) {
	s := startSmall(t, func(c *Config) { c.Health.Listen = "127.0.0.1:0" })
	for range 2 * healthConns {
		idle, err := net.Dial("tcp", s.HealthAddr())
		require.NoError(t, err)
		defer idle.Close()
	}
	await.True(t, "it is ready", func() bool { return statusOf(t, "GET", s.HealthAddr()+"/readyz", "") == http.StatusOK })
	for path, want := range map[string]int{"/healthz": 200, "/metrics": 404, "/openapi.json": 404, "/v1/namespaces/default/queues": 404} {
		require.Equal(t, want, statusOf(t, "GET", s.HealthAddr()+path, ""), path)
	}
}

func TestHealth_aNodeThatOpensItsStoreIsAliveButNotReady(t *testing.T) {
	p, err := openProbes(sockets.OrSystem(nil), "127.0.0.1:0", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer p.close()
	require.Equal(t, http.StatusOK, statusOf(t, "GET", p.address+"/healthz", ""))
	require.Equal(t, http.StatusServiceUnavailable, statusOf(t, "GET", p.address+"/readyz", ""))
}

func TestHealthAddress_followsTheConfiguration(t *testing.T) {
	for want, environ := range map[string][]string{
		DefaultListen:    nil,
		"127.0.0.1:9000": {"SWITCHYARD_LISTEN=:9000", "SWITCHYARD_CLUSTER_ID=incomplete"},
		"10.0.0.1:9000":  {"SWITCHYARD_LISTEN=10.0.0.1:9000"},
		"127.0.0.1:7485": {"SWITCHYARD_ADMIN_HEALTH=true"},
		"127.0.0.1:7483": {"SWITCHYARD_HEALTH_LISTEN=[::]:7483", "SWITCHYARD_TLS_CERT=node.pem"},
	} {
		got, err := HealthAddress("", environ)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	_, err := HealthAddress("", []string{"SWITCHYARD_TLS_CERT=node.pem"})
	require.ErrorContains(t, err, "set health.listen")
}
