package alerts

import "github.com/prometheus/client_golang/prometheus"

var (
	senderDesc = prometheus.NewDesc("switchyard_alerts_sender", "1 on the node that sends alerts.", nil, nil)
	openDesc   = prometheus.NewDesc("switchyard_alerts_open", "Incidents that have begun and not ended. Reported by the sender.", []string{"problem"}, nil)
	unsentDesc = prometheus.NewDesc("switchyard_alerts_unsent", "Alerts that a receiver has yet to accept. Reported by the sender.", []string{"receiver"}, nil)
	failDesc   = prometheus.NewDesc("switchyard_alerts_receiver_failing", "1 while this node's last request to a receiver has failed.", []string{"receiver"}, nil)
	dropDesc   = prometheus.NewDesc("switchyard_alerts_dropped_total", "Incidents that were given up before all receivers had their end.", nil, nil)
)

type metrics struct{ requests *prometheus.CounterVec }

func newMetrics() *metrics {
	return &metrics{prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "switchyard_alerts_requests_total", Help: "Requests to receivers of alerts and to the heartbeat URL, by outcome: accepted or failed.",
	}, []string{"receiver", "outcome"})}
}

func (m *metrics) count(r Result) {
	outcome := "accepted"
	if r.Err != nil {
		outcome = "failed"
	}
	m.requests.WithLabelValues(r.Receiver, outcome).Inc()
}

func (m *Monitor) Describe(ch chan<- *prometheus.Desc) {
	m.metrics.requests.Describe(ch)
	for _, d := range []*prometheus.Desc{senderDesc, openDesc, unsentDesc, failDesc, dropDesc} {
		ch <- d
	}
}

func (m *Monitor) Collect(ch chan<- prometheus.Metric) {
	m.metrics.requests.Collect(ch)
	for _, metric := range m.gauges() {
		ch <- metric
	}
}

func (m *Monitor) gauges() (all []prometheus.Metric) {
	gauge := func(d *prometheus.Desc, n int, labels ...string) {
		all = append(all, prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...))
	}
	flag := map[bool]int{true: 1}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.settings.active() {
		return nil
	}
	all = append(all, prometheus.MustNewConstMetric(dropDesc, prometheus.CounterValue, float64(m.ledger.dropped)))
	gauge(senderDesc, flag[m.own.Sends])
	for id, out := range m.outlets {
		gauge(failDesc, flag[!out.failedAt.IsZero()], out.receiver.Name)
		if m.own.Sends {
			gauge(unsentDesc, len(m.ledger.due(id)), out.receiver.Name)
		}
	}
	if !m.own.Sends {
		return all
	}
	if beat := m.settings.Heartbeat; beat.URL != "" {
		gauge(failDesc, flag[m.beatFailed], beat.Name)
	}
	open := map[Problem]int{}
	for _, i := range m.ledger.incidents {
		if i.open() {
			open[i.Problem]++
		}
	}
	for problem, n := range open {
		gauge(openDesc, n, string(problem))
	}
	return all
}
