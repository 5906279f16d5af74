package server

import "github.com/prometheus/client_golang/prometheus"

// ownMetrics are those that only the server as a whole knows.
func (s *Server) ownMetrics() []prometheus.Collector {
	ready := func() float64 {
		if s.Ready() != nil {
			return 0
		}
		return 1
	}
	return []prometheus.Collector{
		s.alerts,
		s.credentials,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "switchyard_node_ready", Help: "1 while the node is ready, as /readyz says."}, ready),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "switchyard_node_memory_limit_bytes", Help: "Memory of the machine or of the node's cgroup, whichever is less; 0 if unknown.",
		}, func() float64 { return float64(availableMemory()) }),
	}
}
