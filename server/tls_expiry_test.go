package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
)

func TestExpiryWatch_tellsOfTheCertificateThatEndsFirst(t *testing.T) {
	const day = 24 * time.Hour
	dir, now := t.TempDir(), time.Now().Truncate(time.Second)
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, data, 0o600))
		return path
	}
	ca, err := certs.NewAuthority("authority", now, 1000*day)
	require.NoError(t, err)
	var config Config
	config.Cluster.TLS.CA = write("ca", ca.Cert)
	authority, err := certs.OpenAuthority(config.Cluster.TLS.CA, write("ca-key", ca.Key))
	require.NoError(t, err)
	renew := func(valid time.Duration) {
		node, err := authority.Issue(certs.Request{Name: "n1", Valid: valid}, now)
		require.NoError(t, err)
		config.Cluster.TLS.Cert, config.Cluster.TLS.Key = write("cert", node.Cert), write("key", node.Key)
	}
	renew(100 * day)
	registry := prometheus.NewRegistry()
	watch, err := newExpiryWatch(config, registry)
	require.NoError(t, err)
	logged := func(after time.Duration) string {
		var log strings.Builder
		watch.check(now.Add(after), slog.New(slog.NewTextHandler(&log, nil)))
		return log.String()
	}

	require.Empty(t, logged(80*day))
	require.Regexp(t, `WARN.*expires soon.*cluster.tls name=n1`, logged(95*day))
	require.Regexp(t, `ERROR.*has expired`, logged(101*day))
	families, err := registry.Gather()
	require.NoError(t, err)
	require.EqualValues(t, now.Add(100*day).Unix(), families[0].GetMetric()[0].GetGauge().GetValue())

	renew(900 * day)
	require.Empty(t, logged(101*day))

	short, err := certs.NewAuthority("short", now, 50*day)
	require.NoError(t, err)
	write("ca", append(short.Cert, ca.Cert...))
	require.Empty(t, logged(101*day), "an authority that is being replaced does not count")
	write("ca", short.Cert)
	require.Regexp(t, `has expired.*name=short`, logged(101*day))
}
