package admin

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// maxSwitchTime limits how long a switch of the placement may take.
const maxSwitchTime = 24 * time.Hour

func (s *Service) SetPlacement(ctx context.Context, req *v1.SetPlacementRequest) (*v1.SetPlacementResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.SetPlacementResponse, error) {
		name := req.GetName()
		over := req.GetOver().AsDuration()
		switch {
		case name != placement.ByMaster && name != placement.ByRing:
			return nil, invalid("the placement must be master or ring, not %.100q", name)
		case over < 0 || over > maxSwitchTime:
			return nil, invalid("a switch can take between 0 and 24h, not %v", over)
		case s.members == nil:
			return nil, misconfigured("", "this is a single node, which owns all partitions; only a cluster has a placement")
		case s.level.Level() < feature.Fourth:
			return nil, reason.New(codes.FailedPrecondition, reason.FeatureNotEnabled, nil,
				"changing the placement needs feature level %d, and the cluster is at %d; upgrade all nodes, then run: %s", feature.Fourth, s.level.Level(), feature.FinishCommand)
		}
		old, _ := s.router.Placement()
		rule := placement.Switch(old, name == placement.ByMaster, s.now(), over)
		untold, err := s.recordPlacement(ctx, rule)
		if err != nil {
			return nil, err
		}
		// The caller's next call may depend on the new rule. Replica sets that do not answer are among the untold.
		_ = s.router.Discover(ctx)
		s.journal.changed("The placement was set to %s", name)
		s.log.Info("placement changed", "placement", name, "over", over, "untold", len(untold))
		return &v1.SetPlacementResponse{Placement: describePlacement(rule, s.now()), Untold: untold}, nil
	})
}

// recordPlacement offers a rule to all replica sets. One is enough, because masters copy the newest rule from each other.
func (s *Service) recordPlacement(ctx context.Context, rule *v1.PlacementRule) (untold []string, err error) {
	sets := slices.Sorted(slices.Values(s.router.RouteAll()))
	errs := make([]error, len(sets))
	var wg sync.WaitGroup
	for i, set := range sets {
		wg.Go(func() {
			errs[i] = s.onMaster(ctx, set, func(ctx context.Context, c v1.StorageServiceClient) error {
				_, err := c.RecordPlacement(ctx, &v1.RecordPlacementRequest{Rule: rule})
				return err
			})
		})
	}
	wg.Wait()
	err = &shard.Error{Code: shard.NoSuchReplicaSet, Reason: "this node knows of no replica set"}
	for i, set := range sets {
		if errs[i] != nil {
			untold = append(untold, set)
			err = errs[i]
		}
	}
	if len(untold) == len(sets) {
		return nil, err
	}
	return untold, nil
}

// firstPlacement returns the rule for a new store, or nil if a node would not understand it.
func (s *Service) firstPlacement() *v1.PlacementRule {
	if s.placement == "" || slices.ContainsFunc(s.nodes(), func(n membership.Node) bool { return n.Supports() < feature.Fourth }) {
		return nil
	}
	return &v1.PlacementRule{Version: 1, Master: s.placement == placement.ByMaster}
}

func describePlacement(rule *v1.PlacementRule, now time.Time) *v1.ClusterPlacement {
	p := &v1.ClusterPlacement{Name: placement.ByRing, MasterPercent: placement.MasterPercent(rule, now), Chosen: rule != nil}
	if rule.GetMaster() {
		p.Name = placement.ByMaster
	}
	if placement.Switching(rule, now) {
		p.SwitchEnd = rule.GetEnd()
	}
	return p
}

// now returns the time by which the nodes follow a switch.
func (s *Service) now() time.Time {
	if s.members == nil {
		return time.Now()
	}
	return s.members.Now()
}
