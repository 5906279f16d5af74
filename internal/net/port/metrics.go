package port

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	open    prometheus.Gauge
	evicted prometheus.Counter
	refused *prometheus.CounterVec
}

func newMetrics() metrics {
	m := metrics{
		open: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "switchyard_connections", Help: "Open client connections.",
		}),
		evicted: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "switchyard_connections_evicted_total", Help: "Connections that were closed to make room for new ones.",
		}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "switchyard_connections_refused_total",
			Help: `Connections that were refused because a limit was reached: limit="all" or limit="address".`,
		}, []string{"limit"}),
	}
	for _, limit := range []string{"all", "address"} {
		m.refused.WithLabelValues(limit) // so that they are there before the first one
	}
	return m
}

func (m metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.open, m.evicted, m.refused}
}
