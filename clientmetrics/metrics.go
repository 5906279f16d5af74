package clientmetrics

import (
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// Metrics is a prometheus.Collector. It is safe for concurrent use.
type Metrics struct {
	endpoints bool

	attempts, requests                 *prometheus.CounterVec // by class
	attemptFailures, requestFailures   *prometheus.CounterVec // by type
	timeLeft                           *prometheus.HistogramVec
	hedgeDelay, accepted               *prometheus.GaugeVec
	attemptSeconds, requestSeconds     *prometheus.HistogramVec
	requeuesPerRequest, retriesPerCall *prometheus.HistogramVec
	counts                             [retry.Counts]*prometheus.CounterVec
	shortfall                          *prometheus.CounterVec
	all                                []prometheus.Collector

	mu      sync.Mutex
	budgets []*retry.Budget
	balance *prometheus.Desc
}

// Option is an option of New.
type Option func(*Metrics)

// WithEndpoints adds metrics for each endpoint. With many endpoints, there are
// many of them.
func WithEndpoints() Option { return func(m *Metrics) { m.endpoints = true } }

const prefix = "switchyard_client_"

// seconds are the bounds of the latency histograms.
var seconds = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30}

// perRequest are the bounds of the histograms of repeated attempts.
var perRequest = []float64{0, 1, 2, 3, 5, 10, 25}

// New creates the metrics of a client. client is the value of the label
// "client" on all metrics. registry lists the balancers to include,
// and can be nil.
func New(client string, registry *balance.Registry, options ...Option) *Metrics {
	m := &Metrics{}
	for _, o := range options {
		o(m)
	}
	labels := prometheus.Labels{"client": label(client)}
	counter := func(name, help string, more ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: prefix + name, Help: help, ConstLabels: labels}, append([]string{"method"}, more...))
		m.all = append(m.all, v)
		return v
	}
	histogram := func(name, help string, buckets []float64) *prometheus.HistogramVec {
		v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: prefix + name, Help: help, ConstLabels: labels, Buckets: buckets}, []string{"method"})
		m.all = append(m.all, v)
		return v
	}
	gauge := func(name, help string) *prometheus.GaugeVec {
		v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: prefix + name, Help: help, ConstLabels: labels}, []string{"method"})
		m.all = append(m.all, v)
		return v
	}
	m.attempts = counter("attempts_total", "Attempts by what their outcome means for retries.", "class")
	m.requests = counter("requests_total", "Logical requests by outcome; each can have several attempts.", "class")
	m.shortfall = counter("success_shortfall_total", "Sum of the shares that were missing from partly successful requests.")
	m.attemptSeconds = histogram("attempt_seconds", "Duration of attempts.", seconds)
	m.requestSeconds = histogram("request_seconds", "Duration of logical requests, including all attempts and pauses.", seconds)
	m.requeuesPerRequest = histogram("requeues_per_request", "Requeues per logical request.", perRequest)
	m.retriesPerCall = histogram("retries_per_request", "Policy retries per logical request.", perRequest)
	m.attemptFailures = counter("attempt_failures_total", "Failed attempts by the type of their error.", "type")
	m.requestFailures = counter("request_failures_total", "Failed logical requests by the type of their last error.", "type")
	m.timeLeft = histogram("deadline_seconds", "Time that was left until the caller's deadline when a request started.", seconds)
	m.hedgeDelay = gauge("hedge_delay_seconds", "Time after which a backup request is sent; infinite while none are sent.")
	m.accepted = gauge("admission_accepted_ratio", "Average share of requests that the servers accepted, as of the last request.")
	for c, help := range countHelp {
		m.counts[c] = counter(retry.Count(c).String()+"_total", help)
	}
	m.balance = prometheus.NewDesc(prefix+"retry_budget", "Retries that the budget currently allows.", nil, labels)
	if registry != nil {
		m.all = append(m.all, prometheus.WrapCollectorWith(labels, balancers{registry, m.endpoints}))
	}
	return m
}

var countHelp = [retry.Counts]string{
	retry.CountRequeues:             "Attempts after a request that was rejected or not sent.",
	retry.CountRetries:              "Attempts after a failure that the method's policy allows to be retried.",
	retry.CountConnects:             "Attempts after a connection could not be established.",
	retry.CountThrottled:            "Retries delayed because the budget was empty.",
	retry.CountBudgetExhausted:      "Retries prevented by the budget or the end of their schedule.",
	retry.CountRequestLimit:         "Retries prevented by the maximum number of attempts.",
	retry.CountNoTime:               "Retries prevented because too little time was left before the deadline.",
	retry.CountNotRetryable:         "Failures that the server or the caller marked as not retryable.",
	retry.CountNoEndpoints:          "Requests for which no endpoint was available.",
	retry.CountHedges:               "Backup requests sent.",
	retry.CountHedgesWon:            "Backup requests whose answer was used.",
	retry.CountHedgeBudgetExhausted: "Backup requests prevented by a budget.",
	retry.CountDropped:              "Requests dropped because the servers reject most of them.",
	retry.CountShortDeadlines:       "Requests whose caller's deadline was earlier than the total timeout.",
}

// WatchBudget adds the balance of a budget. Several budgets are added up.
func (m *Metrics) WatchBudget(b *retry.Budget) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.budgets = append(m.budgets, b)
}

// label replaces invalid UTF-8, on which Prometheus would panic.
func label(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// observer is the retry.Observer of one method, with its children looked up once.
type observer struct {
	metrics                        *Metrics
	method                         string
	timeLeft                       prometheus.Observer
	hedgeDelay, accepted           func() prometheus.Gauge
	shortfall                      prometheus.Counter
	attempts, requests             [8]prometheus.Counter
	attemptSeconds, requestSeconds prometheus.Observer
	requeues, retries              prometheus.Observer
	counts                         [retry.Counts]prometheus.Counter
}

// Method returns the observer of a method, for the field Observe of the
// adapters. name is the value of the label "method".
func (m *Metrics) Method(name string) retry.Observer {
	name = label(name)
	// A gauge appears with its first value, because 0 would be misleading.
	lazy := func(v *prometheus.GaugeVec) func() prometheus.Gauge {
		return sync.OnceValue(func() prometheus.Gauge { return v.WithLabelValues(name) })
	}
	o := &observer{
		metrics: m, method: name, timeLeft: m.timeLeft.WithLabelValues(name), hedgeDelay: lazy(m.hedgeDelay), accepted: lazy(m.accepted),
		shortfall:      m.shortfall.WithLabelValues(name),
		attemptSeconds: m.attemptSeconds.WithLabelValues(name), requestSeconds: m.requestSeconds.WithLabelValues(name),
		requeues: m.requeuesPerRequest.WithLabelValues(name), retries: m.retriesPerCall.WithLabelValues(name),
	}
	for c := range o.attempts {
		class := retry.Class(c).String()
		o.attempts[c] = m.attempts.WithLabelValues(name, class)
		o.requests[c] = m.requests.WithLabelValues(name, class)
	}
	for c := range o.counts {
		o.counts[c] = m.counts[c].WithLabelValues(name)
	}
	return o
}

func (o *observer) Attempt(class retry.Class, err error, latency time.Duration) {
	o.attempts[class&7].Inc()
	if class.Failure() {
		o.metrics.attemptFailures.WithLabelValues(o.method, failureType(err)).Inc()
	}
	o.attemptSeconds.Observe(latency.Seconds())
}

func (o *observer) Partial(fraction float64) { o.shortfall.Add(max(1-fraction, 0)) }

func (o *observer) Logical(class retry.Class, err error, latency time.Duration, tries retry.Tries) {
	o.requests[class&7].Inc()
	if class.Failure() {
		o.metrics.requestFailures.WithLabelValues(o.method, failureType(err)).Inc()
	}
	o.requestSeconds.Observe(latency.Seconds())
	o.requeues.Observe(float64(tries.Requeues))
	o.retries.Observe(float64(tries.Retries))
}

func (o *observer) Count(c retry.Count) {
	if c < retry.Counts {
		o.counts[c].Inc()
	}
}

func (o *observer) Measure(m retry.Measure, value float64) {
	switch m {
	case retry.MeasureTimeLeft:
		o.timeLeft.Observe(value)
	case retry.MeasureHedgeDelay:
		o.hedgeDelay().Set(value)
	case retry.MeasureAccepted:
		o.accepted().Set(value)
	}
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	for _, c := range m.all {
		c.Describe(out)
	}
	out <- m.balance
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	for _, c := range m.all {
		c.Collect(out)
	}
	m.mu.Lock()
	now, total := balance.SystemClock(), 0
	for _, b := range m.budgets {
		total += b.Balance(now)
	}
	watched := len(m.budgets) > 0
	m.mu.Unlock()
	if watched {
		out <- prometheus.MustNewConstMetric(m.balance, prometheus.GaugeValue, float64(total))
	}
}
