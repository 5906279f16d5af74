package main

import (
	"os"
	"regexp"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
)

func TestRelay_hasTheMetricsOfTheAlertsAndTheManual(t *testing.T) {
	metric := regexp.MustCompile(`switchyard_outbox_\w+`)
	namedIn := func(path string) []string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		names := metric.FindAllString(string(text), -1)
		require.NotEmpty(t, names, path)
		return names
	}
	descs := make(chan *prometheus.Desc)
	go func() { new(relay.Relay).Describe(descs); close(descs) }()
	var exported []string
	for d := range descs {
		exported = append(exported, metric.FindString(d.String()))
	}
	require.Subset(t, exported, namedIn("../../deploy/prometheus/alerts.yaml"))
	require.ElementsMatch(t, exported, namedIn("../../docs/monitoring.md"))
}
