package clientmetrics

import (
	"errors"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/test/baseline"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestBaseline_metrics(t *testing.T) {
	var balancers balance.Registry
	newBalancer(t, &balancers, "a")
	m := New("c", &balancers, WithEndpoints())

	// Only a series shows the type, so every metric gets one.
	budget, err := retry.NewBudget(retry.DefaultBudget())
	require.NoError(t, err)
	m.WatchBudget(budget)
	o := m.Method("m")
	for class := range retry.Class(8) {
		o.Attempt(class, errors.New("failed"), 0)
		o.Logical(class, errors.New("failed"), 0, retry.Tries{})
	}
	o.Measure(retry.MeasureHedgeDelay, 1)
	o.Measure(retry.MeasureAccepted, 1)
	registry := prometheus.NewRegistry()
	registry.MustRegister(m)
	families, err := registry.Gather()
	require.NoError(t, err)

	lines, typed := baseline.Metrics(m), map[string]bool{}
	for _, f := range families {
		typed[f.GetName()] = true
		lines = append(lines, f.GetName()+" "+strings.ToLower(f.GetType().String()))
	}
	for _, line := range lines {
		require.True(t, typed[strings.Fields(line)[0]], "%s has no series; give it one above", line)
	}
	baseline.Check(t, "metrics", lines)
}
