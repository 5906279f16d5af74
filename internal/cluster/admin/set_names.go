package admin

import (
	"context"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// setNames describes the latest generation of each name of a replica set. One that is neither listed nor removed is
// about to be added.
type setNames struct {
	listed, removed []string
	generations     map[string]uint64
}

// mergeNames combines the reports of masters, which differ after an interrupted change. The latest generation counts,
// and within it a removal.
func mergeNames(said []*v1.StorageInfoResponse) setNames {
	n := setNames{generations: map[string]uint64{}}
	for _, info := range said {
		for name, g := range info.GetGenerations() {
			n.generations[name] = max(n.generations[name], g)
		}
	}
	latest := func(list func(*v1.StorageInfoResponse) []string) (names []string) {
		for _, info := range said {
			for _, name := range list(info) {
				if info.GetGenerations()[name] == n.generations[name] {
					names = append(names, name)
				}
			}
		}
		slices.Sort(names)
		return slices.Compact(names)
	}
	n.removed = latest((*v1.StorageInfoResponse).GetRemovedReplicaSets)
	n.listed = without(latest((*v1.StorageInfoResponse).GetKnownReplicaSets), n.removed...)
	return n
}

// add lists a name. Only a removed one gets a new generation, so an addition that is repeated gets the same.
func (n *setNames) add(name string) {
	if slices.Contains(n.removed, name) {
		n.generations[name]++
	}
	n.listed, n.removed = append(n.listed, name), without(n.removed, name)
}

// without returns a copy of names that lacks the unwanted ones.
func without(names []string, unwanted ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(unwanted, name) })
}

// usedNames asks the masters of replica sets which names they know, and returns the sets that have answered. Either all
// must answer, or those that do must own every bucket. A silent set then has nothing to lose by a change, and learns of
// it when it returns.
func (s *Service) usedNames(ctx context.Context, p *places, sets []string) (answering []string, _ setNames, _ error) {
	var said []*v1.StorageInfoResponse
	for _, set := range sets {
		info, err := s.namesReport(ctx, p, set)
		switch {
		case err == nil:
			answering = append(answering, set)
			said = append(said, info)
		case !p.ownedWithout(set):
			return nil, setNames{}, fmt.Errorf("replica set %s must answer first, because the others do not own every bucket: %w", set, err)
		}
	}
	return answering, mergeNames(said), nil
}

// namesReport returns the report of a replica set's master. It does not wait again for one that was silent.
func (s *Service) namesReport(ctx context.Context, p *places, set string) (*v1.StorageInfoResponse, error) {
	if !slices.Contains(s.router.RouteAll(), set) {
		return nil, &shard.Error{Code: shard.UnreachableReplicaSet, ReplicaSet: set, Reason: "none of its nodes is running"}
	}
	if err := p.errs[set]; err != nil {
		return nil, err
	}
	info, err := s.masterInfo(ctx, set)
	if err == nil && engine.State(info.GetEngineState()) != engine.Master {
		// An empty or starting member does not know the removals.
		return nil, &shard.Error{Code: shard.MissingMaster, ReplicaSet: set}
	}
	return info, err
}

// tellSets has replica sets record that another one is removed, or about to be added again.
func (s *Service) tellSets(ctx context.Context, sets []string, req *v1.ForgetReplicaSetRequest) error {
	for _, set := range sets {
		err := s.onMaster(ctx, set, func(ctx context.Context, c v1.StorageServiceClient) error {
			_, err := c.ForgetReplicaSet(ctx, req)
			return err
		})
		if err != nil {
			return fmt.Errorf("replica set %s did not confirm the change; run the same command again to continue: %w", set, err)
		}
	}
	return nil
}
