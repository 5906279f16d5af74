package world

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// operate makes one call in the background. It may fail, since other faults go on.
func (f *fault) operate(what string, call func(context.Context) error) injection {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.w.say("%s: error %v", what, repeat(0, call))
	}()
	f.For = 0
	return injection{what, func() { <-done }}
}

func (f *fault) handOver() injection {
	to := f.victim()
	return f.operate("hand over to "+names(to), func(ctx context.Context) error {
		_, err := f.w.operator.cluster().ChangeMaster(ctx, &v1.ChangeMasterRequest{ReplicaSet: setName(f.Set), Node: to.name})
		return err
	})
}

// moveBuckets leaves it to the rebalancer to move some back.
func (f *fault) moveBuckets() injection {
	buckets := f.w.Plan.Cluster.Buckets
	first := 1 + f.random.IntN(buckets)
	span := &v1.BucketSpan{First: uint32(first), Last: uint32(min(first+f.random.IntN(32), buckets))}
	return f.operate(fmt.Sprintf("move buckets %d to %d to %s", span.First, span.Last, setName(f.Set)), func(ctx context.Context) error {
		moves, err := f.w.operator.cluster().MoveBuckets(ctx, &v1.MoveBucketsRequest{Buckets: []*v1.BucketSpan{span}, ReplicaSet: setName(f.Set)})
		for err == nil {
			_, err = moves.Recv()
		}
		if err == io.EOF {
			return nil
		}
		return err
	})
}

func (f *fault) repartition() injection {
	name := oneOf(f.random, f.w.load.queueNames()...)
	partitions := oneOf[int32](f.random, 1, 2, 3, 6)
	if f.random.IntN(3) == 0 {
		p := oneOf(f.random, f.w.probes()...)
		name = p.queue
		p.partitions = max(p.partitions, partitions)
	}
	return f.operate(fmt.Sprintf("give queue %s %d partitions", name, partitions), func(ctx context.Context) error {
		_, err := f.w.operator.queues().UpdateQueue(ctx, &v1.UpdateQueueRequest{
			Queue: name, Config: &v1.QueueConfig{Partitions: partitions}, UpdateMask: &fieldmaskpb.FieldMask{Paths: []string{"partitions"}},
		})
		return err
	})
}

func (f *fault) replace() injection {
	n := f.victim()
	if !f.w.maySpare(n) {
		return injection{}
	}
	n.replacing = true
	n.incomplete = true
	done := make(chan struct{})
	go func() {
		defer close(done)
		f.w.operator.setMember(n, false)
		n.kill()
		n.newDisk()
		f.w.disturbed(n.name + " was removed, and gets an empty disk")
		f.w.operator.setMember(n, true)
		n.replacing = false
		f.w.disturbed(n.name + " was added")
	}()
	f.For = 0
	return injection{"replace " + names(n), func() { <-done }}
}
