package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard/membership/reach"
)

var (
	brokenLinksDesc = prometheus.NewDesc("switchyard_cluster_broken_links", "Running nodes that cannot call this one.", nil, nil)
	masterDesc      = prometheus.NewDesc("switchyard_cluster_master_reachable",
		"1 while this member's replica set has a master that it can call.", []string{"replica_set"}, nil)
	failoversDesc = prometheus.NewDesc("switchyard_cluster_failovers_total",
		"Elections won by this member that no hand-over has caused.", []string{"replica_set"}, nil)
)

// memberMetrics says how well a node works with the others.
type memberMetrics struct{ n *Member }

func (memberMetrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- brokenLinksDesc
	ch <- masterDesc
	ch <- failoversDesc
}

func (m memberMetrics) Collect(ch chan<- prometheus.Metric) {
	n := m.n
	callers, _ := reach.BrokenLinks(n.Members.View().Links(), n.config.Name)
	ch <- prometheus.MustNewConstMetric(brokenLinksDesc, prometheus.GaugeValue, float64(len(callers)))
	if n.Storage == nil {
		return
	}
	s := n.Storage.Status()
	set := n.config.ReplicaSet
	ch <- prometheus.MustNewConstMetric(failoversDesc, prometheus.CounterValue, float64(s.Failovers.Count), set)
	// A node that has yet to be added, or was removed, says nothing about the replica set.
	if s.Voteless {
		return
	}
	reachable := 0.0
	if s.Master != "" && n.Router.HasMasterOf(set) {
		reachable = 1
	}
	ch <- prometheus.MustNewConstMetric(masterDesc, prometheus.GaugeValue, reachable, set)
}
