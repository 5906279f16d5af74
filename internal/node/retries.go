package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/clientmetrics"
	"github.com/switchyard-dev/switchyard/retry"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// fastRetries is how many retries per second a node makes before it slows them down. It is not a
// share of the requests, because counting those would put a lock on the hot path.
const fastRetries = 1000

// clientStack returns the budget and the metrics of a node's calls to other nodes.
func clientStack(reg prometheus.Registerer) (pace.Group, *balance.Registry, error) {
	budget, err := retry.NewBudget(retry.BudgetConfig{TTL: time.Second, MinPerSecond: fastRetries})
	if err != nil {
		return pace.Group{}, nil, err
	}
	balancers := new(balance.Registry)
	metrics := clientmetrics.New("node", balancers)
	metrics.WatchBudget(budget)
	return pace.Group{Budget: budget, Observe: metrics.Method}, balancers, reg.Register(metrics)
}
