package node

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// copyPlacementAgain is the pause after a failure to store the placement.
const copyPlacementAgain = time.Second

// copyPlacement stores the cluster's newest placement rule while this node is a master. That is how it reaches replica sets
// that are new, or were down when it was set.
func (n *Member) copyPlacement(ctx context.Context) {
	for {
		changed := n.Router.Changed()
		var again <-chan time.Time
		rule, _ := n.Router.Placement()
		if s := n.Storage; rule.GetVersion() > s.Placement().GetVersion() && s.ClusterID() != "" && s.Status().State == engine.Master {
			if err := s.RecordPlacement(ctx, rule); err != nil {
				n.logger.Debug("cannot store the cluster's placement yet", "err", err)
				again = time.After(copyPlacementAgain)
			}
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

func (n *Member) placementMetric() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "switchyard_cluster_master_placement_ratio",
		Help: "Share of partitions to which the placement master applies: 1 with master, 0 with ring, and in between during a switch.",
	}, func() float64 {
		rule, _ := n.Router.Placement()
		return float64(placement.MasterPercent(rule, n.Members.Now())) / 100
	})
}
