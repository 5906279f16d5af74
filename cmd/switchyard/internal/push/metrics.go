package push

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	requests *prometheus.CounterVec
	seconds  prometheus.Histogram
	putBack  prometheus.Counter
}

// Register makes the sender keep metrics. Call it before the first Post.
func (s *Sender) Register(r prometheus.Registerer) {
	s.metrics = &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "switchyard_push_requests_total",
			Help: "Requests with a task, by HTTP status, or else unreachable or unanswered.",
		}, []string{"url", "code"}),
		seconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "switchyard_push_request_seconds",
			Help:    "Duration of requests with a task.",
			Buckets: prometheus.ExponentialBuckets(0.005, 3, 12),
		}),
		putBack: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "switchyard_push_deferred_total",
			Help: "Times that a task was put back because all URLs were failing.",
		}),
	}
	r.MustRegister(s.metrics.requests, s.metrics.seconds, s.metrics.putBack)
	for host := range s.hosts {
		gauge := func(name, help string, value func() float64) {
			labels := prometheus.Labels{"url": s.origin(host)}
			r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, value))
		}
		gauge("switchyard_push_url_up", "0 while the URL is failing and gets only probes.", func() float64 {
			if up, _ := s.router.status(host); up {
				return 1
			}
			return 0
		})
		gauge("switchyard_push_open_requests", "Requests that wait for their response.", func() float64 {
			_, open := s.router.status(host)
			return float64(open)
		})
	}
}

func (m *metrics) observe(url string, a Answer, took time.Duration) {
	code := strconv.Itoa(a.Status)
	switch {
	case !a.Sent:
		code = "unreachable"
	case a.Status == 0:
		code = "unanswered"
	}
	m.requests.WithLabelValues(url, code).Inc()
	m.seconds.Observe(took.Seconds())
}
