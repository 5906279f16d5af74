// Package clientmetrics provides Prometheus metrics for load balancers (package
// balance and its adapters) and retries (package retry and its adapters).
//
//	metrics := clientmetrics.New("checkout", grpcbalance.Registry())
//	prometheus.MustRegister(metrics)
//	client, err := grpcretry.New(grpcretry.Config{Observe: metrics.Method})
//	metrics.WatchBudget(client.Budget())
//
// README.md lists all metrics. Their names are stable. For other
// monitoring systems, implement retry.Observer and read balance.Registry.
package clientmetrics
