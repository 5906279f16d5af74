package node

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/spread"
)

// sampleTime bounds the wait for the load of the matching nodes.
const sampleTime = 3 * time.Second

// queueLoad gives the rebalancer the load of partitions in terms of buckets.
type queueLoad struct{ n *Member }

func (l queueLoad) Route(b shard.BucketID) (string, error) {
	// The router may already use the doubled count, and so mean other buckets than the rebalancer does.
	if l.n.Router.BucketCount() != l.n.Storage.BucketCount() {
		return "", &shard.Error{Code: shard.SplitIsInProgress, Bucket: b}
	}
	return l.n.Router.Route(b)
}

func (l queueLoad) Sample(ctx context.Context) (samples []spread.Sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	partitions, err := l.n.peers.SampleLoad(ctx)
	if err != nil {
		return nil, err
	}
	index := map[routing.Partition]int{}
	for _, p := range partitions {
		root := routing.Root(p.GetNamespace(), p.GetQueue())
		if _, ok := index[root]; !ok {
			index[root] = len(samples)
			samples = append(samples, spread.Sample{Name: root.Key(), Rates: map[shard.BucketID]float64{}})
		}
		s := &samples[index[root]]
		s.Rates[l.n.BucketOf(root.Sibling(p.GetPartition()))] += p.GetRate()
		// While the number of partitions changes, the highest one counts.
		for n := int32(len(s.Queue)); n < min(p.GetWritePartitions(), routing.MaxPartitions); n++ {
			s.Queue = append(s.Queue, l.n.BucketOf(root.Sibling(n)))
		}
	}
	return samples, nil
}
