package clientmetrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/balance"
)

type balancerMetric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	get  func(*balance.Stats) float64
	mean bool // several balancers of one name show the mean, not the sum
}

var balancerLabels = []string{"balancer", "policy"}

func balancerDesc(name, help string, more ...string) *prometheus.Desc {
	return prometheus.NewDesc(prefix+"balancer_"+name, help, append(append([]string{}, balancerLabels...), more...), nil)
}

func gauge(name, help string, get func(*balance.Stats) float64) balancerMetric {
	return balancerMetric{balancerDesc(name, help), prometheus.GaugeValue, get, false}
}

func mean(name, help string, get func(*balance.Stats) float64) balancerMetric {
	return balancerMetric{balancerDesc(name, help), prometheus.GaugeValue, get, true}
}

func total(name, help string, get func(*balance.Stats) uint64) balancerMetric {
	return balancerMetric{balancerDesc(name+"_total", help), prometheus.CounterValue, func(s *balance.Stats) float64 { return float64(get(s)) }, false}
}

func totalTime(name, help string, get func(*balance.Stats) time.Duration) balancerMetric {
	return balancerMetric{balancerDesc(name+"_seconds_total", help), prometheus.CounterValue, func(s *balance.Stats) float64 { return get(s).Seconds() }, false}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var (
	statusDesc  = balancerDesc("endpoints", "Endpoints by status: open, busy (temporarily avoided) or closed.", "status")
	resultsDesc = balancerDesc("results_total", "Finished requests by what they indicate about the endpoint.", "outcome")
)

var balancerMetrics = []balancerMetric{
	gauge("size", "Endpoints.", func(s *balance.Stats) float64 { return float64(s.Size) }),
	gauge("load", "Outstanding requests.", func(s *balance.Stats) float64 { return float64(s.Outstanding) }),
	gauge("ejected", "Endpoints ejected by failure accrual or fail-fast.", func(s *balance.Stats) float64 { return float64(s.Ejected) }),
	gauge("convicted", "Deprecated: the former name of switchyard_client_balancer_ejected.", func(s *balance.Stats) float64 { return float64(s.Ejected) }),
	gauge("weight_classes", "Number of distinct endpoint weights.", func(s *balance.Stats) float64 { return float64(s.WeightClasses) }),
	total("adds", "Endpoints added.", func(s *balance.Stats) uint64 { return s.Adds }),
	total("removes", "Endpoints removed.", func(s *balance.Stats) uint64 { return s.Removes }),
	total("updates", "Sets of endpoints received.", func(s *balance.Stats) uint64 { return s.Updates }),
	total("rebuilds", "Times the distributor was rebuilt.", func(s *balance.Stats) uint64 { return s.Rebuilds }),
	total("panics", "Picks that ignored the status of endpoints, because too few were open.", func(s *balance.Stats) uint64 { return s.Panicked }),
	total("idle_draws", "Picks in which both candidates had no load.", func(s *balance.Stats) uint64 { return s.Idle }),
	total("busy_weight_classes", "Picks that moved to another weight class because none of its endpoints was open.", func(s *balance.Stats) uint64 { return s.BusyClasses }),
	total("removals", "Ejections by failure accrual.", func(s *balance.Stats) uint64 { return s.Removals }),
	total("revivals", "Ejections ended by a successful probe.", func(s *balance.Stats) uint64 { return s.Revivals }),
	total("probes", "Probes of ejected endpoints, by request or connection.", func(s *balance.Stats) uint64 { return s.Probes }),
	total("marked_unreachable", "Ejections because no connection could be established.", func(s *balance.Stats) uint64 { return s.MarkedUnreachable }),
	total("marked_reachable", "Ejections ended because the endpoint could be reached again.", func(s *balance.Stats) uint64 { return s.MarkedReachable }),
	totalTime("removed", "Total ejection time, added when an ejection starts.", func(s *balance.Stats) time.Duration { return s.RemovedFor }),
	gauge("aperture_logical", "Size of the aperture, in endpoints of average weight.", func(s *balance.Stats) float64 { return float64(s.LogicalAperture) }),
	gauge("aperture_physical", "Endpoints that are at least partly in the aperture.", func(s *balance.Stats) float64 { return float64(s.PhysicalAperture) }),
	mean("aperture_deterministic", "1 if the aperture is deterministic.", func(s *balance.Stats) float64 { return flag(s.Deterministic) }),
	gauge("aperture_smoothed_load", "Average number of outstanding requests, which determines the size of the aperture.", func(s *balance.Stats) float64 { return s.SmoothedLoad }),
	mean("vector_hash", "Low 48 bits of a hash of the ordered set of endpoints; equal in clients that see the same set.", func(s *balance.Stats) float64 { return float64(s.VectorHash & (1<<48 - 1)) }),
	total("aperture_widened", "Times the aperture grew because of load.", func(s *balance.Stats) uint64 { return s.Widened }),
	total("aperture_narrowed", "Times the aperture shrank.", func(s *balance.Stats) uint64 { return s.Narrowed }),
	total("aperture_expired", "Idle connections closed.", func(s *balance.Stats) uint64 { return s.Expired }),
	total("peer_changes", "Changes of this client's position among its peers.", func(s *balance.Stats) uint64 { return s.PeerChange }),
	mean("peer_id", "This client's position among its peers.", func(s *balance.Stats) float64 { return float64(s.Peer.ID) }),
	mean("peers", "Number of peers, or 0 if it is unknown.", func(s *balance.Stats) float64 { return float64(s.Peer.Total) }),
	mean("mean_weight", "Mean weight of the endpoints.", func(s *balance.Stats) float64 { return s.MeanWeight }),
	gauge("on_probation", "Endpoints that are in use but no longer listed.", func(s *balance.Stats) float64 { return float64(s.OnProbation) }),
	gauge("unreachable", "Endpoints whose last attempt to connect failed.", func(s *balance.Stats) float64 { return float64(s.Unreachable) }),
	total("connects", "Attempts to connect.", func(s *balance.Stats) uint64 { return s.Connects.Total }),
	total("connect_failures", "Attempts to connect that failed.", func(s *balance.Stats) uint64 { return s.Connects.Failed }),
	totalTime("connect", "Total duration of attempts to connect.", func(s *balance.Stats) time.Duration { return s.Connects.Time }),
	mean("connect_limit", "Attempts to connect that may run at once, or 0 without a limit.", func(s *balance.Stats) float64 { return float64(s.ConnectLimit) }),
	gauge("connects_waiting", "Attempts that wait for the connect limit; each balancer that shares the limit counts them all.", func(s *balance.Stats) float64 { return float64(s.ConnectsWaiting) }),
	totalTime("connect_wait", "Total time spent waiting for the connect limit; each balancer that shares the limit counts it all.", func(s *balance.Stats) time.Duration { return s.ConnectsWaited }),
	total("pings", "Pings.", func(s *balance.Stats) uint64 { return s.Pings.Total }),
	total("ping_failures", "Pings that failed.", func(s *balance.Stats) uint64 { return s.Pings.Failed }),
	totalTime("ping", "Total duration of pings.", func(s *balance.Stats) time.Duration { return s.Pings.Time }),
	gauge("silent", "Endpoints whose last ping failed.", func(s *balance.Stats) float64 { return float64(s.Silent) }),
	total("marked_silent", "Times that an endpoint stopped answering pings.", func(s *balance.Stats) uint64 { return s.MarkedSilent }),
}

type endpointMetric struct {
	desc *prometheus.Desc
	get  func(*balance.NodeStats) float64
}

func endpointDesc(name, help string, more ...string) *prometheus.Desc {
	return prometheus.NewDesc(prefix+"endpoint_"+name, help, append([]string{"balancer", "policy", "endpoint"}, more...), nil)
}

var endpointResultsDesc = endpointDesc("results_total", "Finished requests by what they indicate about the endpoint.", "outcome")

var endpointMetrics = []endpointMetric{
	{endpointDesc("load", "Outstanding requests."), func(s *balance.NodeStats) float64 { return float64(s.Outstanding) }},
	{endpointDesc("status", "Status of the endpoint: 2 open, 1 busy, 0 closed."), func(s *balance.NodeStats) float64 { return float64(s.Status) }},
	{endpointDesc("weight", "Weight."), func(s *balance.NodeStats) float64 { return s.Weight }},
	{endpointDesc("latency_seconds", "Peak EWMA of the latency; 0 without history or with another load metric."), func(s *balance.NodeStats) float64 { return s.Latency.Seconds() }},
	{endpointDesc("in_aperture", "1 if the endpoint may receive requests."), func(s *balance.NodeStats) float64 { return flag(s.InAperture) }},
	{endpointDesc("failed_connects", "Attempts to connect that have failed in a row."), func(s *balance.NodeStats) float64 { return float64(s.FailedConnects) }},
	{endpointDesc("unreachable_seconds", "Time for which attempts to connect have been failing."), func(s *balance.NodeStats) float64 { return s.UnreachableFor.Seconds() }},
}

const outcomes = int(balance.Ignored) + 1

// group is what a Prometheus label set stands for: a program may have several
// connections to one name.
type group struct{ name, policy string }

func policyOf(s *balance.Stats) string {
	if s.Load == balance.PeakEWMA {
		return s.Policy + "_" + s.Load.String()
	}
	return s.Policy
}

// balancers is the prometheus.Collector of a registry.
type balancers struct {
	registry  *balance.Registry
	endpoints bool
}

func (c balancers) Describe(out chan<- *prometheus.Desc) {
	for i := range balancerMetrics {
		out <- balancerMetrics[i].desc
	}
	out <- statusDesc
	out <- resultsDesc
	if c.endpoints {
		for i := range endpointMetrics {
			out <- endpointMetrics[i].desc
		}
		out <- endpointResultsDesc
	}
}

// Collect sends the metrics of all balancers. Prometheus refuses two samples with the same
// labels, so those of balancers with the same name and policy are combined first.
func (c balancers) Collect(out chan<- prometheus.Metric) {
	type sums struct {
		values   []float64
		statuses [3]float64
		results  [outcomes]float64
		members  int
	}
	groups := map[group]*sums{}
	type nodeKey struct {
		group
		endpoint string
	}
	nodes := map[nodeKey]balance.NodeStats{}
	for _, b := range c.registry.Balancers() {
		s := b.Stats()
		key := group{label(s.Name), policyOf(&s)}
		g := groups[key]
		if g == nil {
			g = &sums{values: make([]float64, len(balancerMetrics))}
			groups[key] = g
		}
		g.members++
		for i, m := range balancerMetrics {
			g.values[i] += m.get(&s)
		}
		for i, n := range []int{s.Closed, s.Busy, s.Open} {
			g.statuses[i] += float64(n)
		}
		for i, n := range s.Results {
			g.results[i] += float64(n)
		}
		if !c.endpoints {
			continue
		}
		for _, n := range b.NodeStats() {
			name := label(n.Address)
			if n.Replica != 0 {
				name += " #" + strconv.Itoa(n.Replica)
			}
			// If another connection has the same endpoint, their loads and results add up. Other
			// values, such as a latency, have no sum; one of the two is shown.
			old, ok := nodes[nodeKey{key, name}]
			if ok {
				n.Outstanding += old.Outstanding
				for i := range n.Results {
					n.Results[i] += old.Results[i]
				}
			}
			nodes[nodeKey{key, name}] = n
		}
	}
	for key, g := range groups {
		for i, m := range balancerMetrics {
			v := g.values[i]
			// A ratio must not grow with the number of connections.
			if m.mean {
				v /= float64(g.members)
			}
			out <- prometheus.MustNewConstMetric(m.desc, m.kind, v, key.name, key.policy)
		}
		for s, n := range g.statuses {
			out <- prometheus.MustNewConstMetric(statusDesc, prometheus.GaugeValue, n, key.name, key.policy, balance.Status(s).String())
		}
		for o, n := range g.results {
			out <- prometheus.MustNewConstMetric(resultsDesc, prometheus.CounterValue, n, key.name, key.policy, balance.Outcome(o).String())
		}
	}
	for key, n := range nodes {
		for _, m := range endpointMetrics {
			out <- prometheus.MustNewConstMetric(m.desc, prometheus.GaugeValue, m.get(&n), key.name, key.policy, key.endpoint)
		}
		for o, v := range n.Results {
			out <- prometheus.MustNewConstMetric(endpointResultsDesc, prometheus.CounterValue, float64(v), key.name, key.policy, key.endpoint, balance.Outcome(o).String())
		}
	}
}
