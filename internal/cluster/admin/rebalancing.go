package admin

import (
	"context"
	"maps"
	"math"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer/routed"
)

func (s *Service) SetRebalancing(ctx context.Context, req *v1.SetRebalancingRequest) (*v1.SetRebalancingResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.SetRebalancingResponse, error) {
		untold, err := routed.SetOn(ctx, s.router, req.GetOn())
		if err != nil {
			return nil, err
		}
		s.journal.changed("Rebalancing was turned %s", map[bool]string{true: "on", false: "off"}[req.GetOn()])
		s.log.Info("rebalancing setting changed", "on", req.GetOn(), "untold", len(untold))
		return &v1.SetRebalancingResponse{Untold: slices.Sorted(maps.Keys(untold))}, nil
	})
}

func (s *Service) DescribeRebalancing(ctx context.Context, _ *v1.DescribeRebalancingRequest) (*v1.DescribeRebalancingResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.DescribeRebalancingResponse, error) {
		st, err := routed.Status(ctx, s.router)
		if err != nil {
			return nil, err
		}
		resp := &v1.DescribeRebalancingResponse{
			On: st.GetOn(), ReplicaSet: st.GetWhere(), Node: st.GetMember(), Phase: st.GetPhase(), Reason: st.GetReason(),
			Moved: st.GetMoved(), ToMove: st.GetToMove(), Eta: st.GetEta(), Took: st.GetTook(), Rate: st.GetRate(), Failed: st.GetFailed(),
			Imbalance: -1, Load: st.GetLoad(),
		}
		if sets, ok := weighed(s.router.Info(ctx)); ok {
			if target, err := rebalancer.Target(sets); err == nil {
				if resp.Imbalance = rebalancer.Imbalance(sets, target); math.IsInf(resp.GetImbalance(), 1) {
					resp.Imbalance = 100 // it has buckets and should have none
				}
			}
		}
		return resp, nil
	})
}
