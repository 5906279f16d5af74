package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// SampleLoad returns the load of the partitions of all matching nodes. It returns nothing while a node may lack the call.
func (p *Peers) SampleLoad(ctx context.Context) ([]*v1.SampleLoadResponse_Partition, error) {
	if p.o.Level.Level() < feature.Fifth {
		return nil, nil
	}
	s := p.now.Load()
	answers := make([][]*v1.SampleLoadResponse_Partition, len(s.active))
	errs := make([]error, len(s.active))
	var calls sync.WaitGroup
	for i, name := range s.active {
		calls.Go(func() {
			resp, err := p.sampleNode(ctx, s, name)
			if err != nil {
				errs[i] = fmt.Errorf("node %s: %w", name, err)
			}
			answers[i] = resp.GetPartitions()
		})
	}
	calls.Wait()
	return slices.Concat(answers...), errors.Join(errs...)
}

func (p *Peers) sampleNode(ctx context.Context, s *snapshot, name string) (*v1.SampleLoadResponse, error) {
	if e := p.here.Load(); e != nil && name == p.self {
		return (*e).SampleLoad(ctx, &v1.SampleLoadRequest{})
	}
	if l, ok := s.links[name]; ok {
		return l.client.SampleLoad(ctx, &v1.SampleLoadRequest{})
	}
	return nil, errors.New("it does not answer")
}
