package matchingtest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Metric returns a counter or gauge of the engine, or 0 if it has no such series. labels are in the order of their names.
func (f *Fixture) Metric(name string, labels ...string) float64 {
	f.Helper()
	reg := prometheus.NewRegistry()
	reg.MustRegister(f.Collectors...)
	families, err := reg.Gather()
	require.NoError(f, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			var values []string
			for _, l := range m.GetLabel() {
				values = append(values, l.GetValue())
			}
			if family.GetName() == "switchyard_matching_"+name && slices.Equal(values, labels) {
				return m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return 0
}

// GaugeRig is an engine in virtual time, whose own monitor counts the tasks of all queues at its default pace.
type GaugeRig struct {
	*Fixture
	Registry *prometheus.Registry
	counting atomic.Bool
}

// NewGaugeRig starts an engine that is not the one to count until the first call of gauges.
func NewGaugeRig(t *testing.T, o matching.Options) *GaugeRig {
	r := &GaugeRig{Registry: prometheus.NewRegistry()}
	o.Registerer = r.Registry
	o.Partitions = 1
	o.Owns = func(id routing.Partition) bool { return id != trend.Home || r.counting.Load() }
	r.Fixture = TimelessFixture(t, o)
	return r
}

// WithGauges runs a test on an empty store that has been counted, so the monitor has to notice each change by itself.
func WithGauges(t *testing.T, o matching.Options, test func(*testing.T, *GaugeRig)) {
	InBubble(t, func(t *testing.T) {
		o.Router = NewStore(t, "")
		r := NewGaugeRig(t, o)
		r.Gauges()
		test(t, r)
	})
}

// Gauges returns the metrics after the longest pause between two measurements, which is far less than that between two recounts.
func (r *GaugeRig) Gauges() map[string]float64 {
	r.counting.Store(true)
	time.Sleep(46 * time.Second)
	return MetricValues(r, r.Registry)
}

// ReportCPU reports the processor time of an operation, all goroutines together, from now
// on: it depends less on what else the machine does.
func ReportCPU(b *testing.B) func() {
	from := CPUTime(b)
	return func() { b.ReportMetric(float64((CPUTime(b)-from).Nanoseconds())/float64(b.N), "cpu-ns/op") }
}

// CPUTime returns the processor time that the process has used.
func CPUTime(b testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// MetricValues are those of the metrics with a prefix, by name, queue and last label, such as "tasks q ready". That of a
// histogram is its sum.
func MetricValues(t testing.TB, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	families, err := reg.Gather()
	require.NoError(t, err)
	out := map[string]float64{}
	for _, f := range families {
		name, ok := strings.CutPrefix(f.GetName(), "switchyard_matching_")
		for _, m := range f.GetMetric() {
			key := []string{name}
			for _, l := range m.GetLabel() {
				if l.GetName() != "namespace" {
					key = append(key, l.GetValue())
				}
			}
			if ok {
				out[strings.Join(key, " ")] = m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetHistogram().GetSampleSum()
			}
		}
	}
	return out
}

// ActivityOf returns the values of the metrics of single queues.
func (f *Fixture) ActivityOf() map[string]float64 {
	reg := prometheus.NewRegistry()
	reg.MustRegister(f.Activity)
	return MetricValues(f, reg)
}

// These tests run in virtual time, which begins at a full minute.

func (f *Fixture) QueueExplanation(queue string) *v1.QueueExplanation {
	f.Helper()
	resp, err := f.ExplainQueue(f.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: queue})
	require.NoError(f, err)
	return resp.GetExplanation()
}

// Crew is a number of workers that each run one task at a time, and finish it before they stop.
type Crew struct {
	F       *Fixture
	Queue   string
	Run     time.Duration
	Fail    bool
	stops   []context.CancelFunc
	started int
	running sync.WaitGroup
}

func (c *Crew) Resize(n int) {
	for ; len(c.stops) > n; c.stops = c.stops[1:] {
		c.stops[0]()
	}
	for len(c.stops) < n {
		ctx, stop := context.WithCancel(c.F.Ctx)
		c.stops, c.started = append(c.stops, stop), c.started+1
		req := PollRequest(c.Queue, 1, 20*time.Second)
		req.Identity = fmt.Sprint("worker-", c.started)
		c.running.Go(func() {
			for ctx.Err() == nil {
				resp, _ := c.F.PollTasks(ctx, proto.CloneOf(req))
				for _, task := range resp.GetTasks() {
					time.Sleep(c.Run)
					if c.Fail {
						c.F.FailTask(c.Queue, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "the database is down"})
					} else {
						c.F.Complete(c.Queue, task)
					}
				}
			}
		})
	}
}

func (c *Crew) Stop() { c.Resize(0); c.running.Wait() }
