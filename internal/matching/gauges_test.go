package matching

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// gaugeRig is an engine in virtual time, whose own monitor counts the tasks of all queues at its default pace.
type gaugeRig struct {
	*fixture
	registry *prometheus.Registry
	counting atomic.Bool
}

// newGaugeRig starts an engine that is not the one to count until the first call of gauges.
func newGaugeRig(t *testing.T, o Options) *gaugeRig {
	r := &gaugeRig{registry: prometheus.NewRegistry()}
	o.Registerer = r.registry
	o.Partitions = 1
	o.Owns = func(id routing.Partition) bool { return id != counted || r.counting.Load() }
	r.fixture = timelessFixture(t, o)
	return r
}

// withGauges runs a test on an empty store that has been counted, so the monitor has to notice each change by itself.
func withGauges(t *testing.T, o Options, test func(*testing.T, *gaugeRig)) {
	inBubble(t, func(t *testing.T) {
		o.Router = newStore(t, "")
		r := newGaugeRig(t, o)
		r.gauges()
		test(t, r)
	})
}

// gauges returns the metrics after the longest pause between two measurements, which is far less than that between two recounts.
func (r *gaugeRig) gauges() map[string]float64 {
	r.counting.Store(true)
	time.Sleep(46 * time.Second)
	return values(r, r.registry)
}
