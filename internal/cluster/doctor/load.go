package doctor

import "github.com/switchyard-dev/switchyard/internal/base/text"

const (
	// minLoad is the adds and deliveries per second below which shares are mostly chance.
	minLoad = 10
	// maxOverload is the multiple of its share that a replica set may carry. Four partitions on three sets give 1.5.
	maxOverload = 1.75
)

func judgeLoad(r *report, f Facts) string {
	var load, weights float64
	for _, s := range f.Sets {
		load += s.Load
		weights += s.Weight
	}
	if load < minLoad {
		return ""
	}
	advice := "look for too few partitions or a busy key with switchyard queue describe, and for pins and locks with switchyard shard info"
	if f.RebalancingOff {
		advice = "run switchyard shard rebalance on"
	}
	for _, s := range f.Sets {
		// A set that is being drained has no share to compare with.
		if s.Weight > 0 && s.Load/load > maxOverload*s.Weight/weights {
			r.add(Warning, "", advice, "replica set %s serves %.0f%% of the adds and deliveries of busy queues (%s), but its share is %.0f%%",
				s.Name, 100*s.Load/load, text.PerSecond(s.Load), 100*s.Weight/weights)
		}
	}
	return "no replica set serves far more than its share"
}
