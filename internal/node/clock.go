package node

import (
	"cmp"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// wrongClock reports whether a majority of the nodes agrees on another time than this machine's.
func (n *Member) wrongClock() bool {
	t := n.topology.Load()
	return t != nil && t.members.ClockVerdict() == membership.ClockWrong
}

func (n *Member) registerClockMetrics(reg prometheus.Registerer) error {
	ahead := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_clock_ahead_seconds",
		Help: "Seconds by which the clock of this node is ahead of the active nodes; negative if it is behind.",
	}, func() float64 { return n.Members.ClockAhead().Seconds() })
	disagreement := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_clock_disagreement",
		Help: "1 while no majority of the nodes agrees on the time.",
	}, func() float64 {
		if n.Members.ClockVerdict() == membership.ClockDisputed {
			return 1
		}
		return 0
	})
	if err := cmp.Or(reg.Register(ahead), reg.Register(disagreement)); err != nil {
		return fmt.Errorf("cannot register the cluster metrics: %w", err)
	}
	return nil
}
