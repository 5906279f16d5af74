package source_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/baseline"
	"github.com/switchyard-dev/switchyard/internal/test/baseline/source"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The baseline of package server has the names and labels, which a node knows before a metric has a series.
func TestBaseline_typesOfTheServersMetrics(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	program, err := source.Load(source.Module + "/server")
	require.NoError(t, err)
	var lines []string
	for path, l := range program.Listed {
		// Package clientmetrics makes its metrics from tables, and has its own baseline.
		if !l.Module.Main || l.Name == "clientmetrics" || !slices.Contains(l.Imports, "github.com/prometheus/client_golang/prometheus") {
			continue
		}
		p, err := program.Parse(path)
		require.NoError(t, err)
		found, err := p.MetricTypes()
		require.NoError(t, err)
		lines = append(lines, found...)
	}
	baseline.Check(t, "metric_types", lines)
}
