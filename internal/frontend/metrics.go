package frontend

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"google.golang.org/grpc/codes"
)

// metrics counts and times calls. The slices, by Method.Index, save a successful call the lookup of its labels.
type metrics struct {
	requests *prometheus.CounterVec
	ok       []prometheus.Counter
	duration []prometheus.Observer
	items    []prometheus.Observer
	faults   *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, f *Frontend) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "switchyard_frontend_requests_total",
			Help: "Calls by method, gRPC code and reason (empty when the call succeeded).",
		}, []string{"method", "code", "reason"}),
		faults: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "switchyard_frontend_item_faults_total",
			Help: "Batch items rejected by the frontend, by method.",
		}, []string{"method"}),
	}
	duration := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "switchyard_frontend_request_duration_seconds",
		Help:    "Duration of calls, including waiting time.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 20, 60},
	}, []string{"method"})
	items := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "switchyard_frontend_batch_items",
		Help:    "Items per call: tasks added or polled, leases completed, failed, extended or released, calls polled or answered.",
		Buckets: []float64{0, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10000},
	}, []string{"method"})
	n := len(method.All)
	m.ok, m.duration, m.items = make([]prometheus.Counter, n), make([]prometheus.Observer, n), make([]prometheus.Observer, n)
	for i, rpc := range method.All {
		if rpc.InFrontend() {
			m.ok[i] = m.requests.WithLabelValues(rpc.Short, codes.OK.String(), "")
			m.duration[i] = duration.WithLabelValues(rpc.Short)
		}
		if rpc.Is(method.Batch) {
			m.items[i] = items.WithLabelValues(rpc.Short)
			m.faults.WithLabelValues(rpc.Short)
		}
	}
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	for _, c := range []prometheus.Collector{
		m.requests, m.faults, duration, items,
		gauge("switchyard_frontend_requests_in_flight", "Calls other than polls in progress.", f.requests.Load),
		gauge("switchyard_frontend_polls_in_flight", "Polls in progress.", f.polls.Load),
		gauge("switchyard_frontend_bytes_in_flight", "Bytes of tasks being stored.", f.bytes.Load),
	} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// observe records the end of a call; code and reason are zero for success.
func (m *metrics) observe(rpc *method.Method, took time.Duration, code codes.Code, why string) {
	m.duration[rpc.Index].Observe(took.Seconds())
	if code == codes.OK {
		m.ok[rpc.Index].Inc()
		return
	}
	m.requests.WithLabelValues(rpc.Short, code.String(), why).Inc()
}
