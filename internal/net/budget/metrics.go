package budget

import "github.com/prometheus/client_golang/prometheus"

// registerMetrics returns the counters of refused requests.
func (p *Pool) registerMetrics(r prometheus.Registerer) *prometheus.CounterVec {
	for k, name := range [kinds]string{transfer: "transfer", work: "work"} {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "switchyard_connections_memory_bytes", ConstLabels: prometheus.Labels{"kind": name},
			Help: "Memory of requests and responses. Each kind may reach a quarter of connections.memory_bytes.",
		}, func() float64 { return float64(p.used[k].Load()) }))
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_connections_memory_waiting_calls", Help: "Calls that wait their turn for memory for a response.",
	}, p.turns.count))
	refused := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "switchyard_connections_memory_refused_total", Help: `Requests that were refused for lack of memory: limit="node" or limit="connection".`,
	}, []string{"limit"})
	p.closed = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "switchyard_connections_slow_closed_total", Help: `Connections that were closed for sending or reading too slowly: cause="timeout" or cause="memory".`,
	}, []string{"cause"})
	p.closed.WithLabelValues(causeTimeout)
	p.closed.WithLabelValues(causeMemory)
	p.paused = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "switchyard_connections_paused_seconds_total", Help: "Time for which connections were not read because their address exceeded connections.refusals_per_second.",
	})
	r.MustRegister(refused, p.closed, p.paused)
	return refused
}
