package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// askTime bounds the wait for the answer of another node.
	askTime = 3 * time.Second
	// electionTime is how long a finish waits for masters, and for nodes that have just started or stopped.
	electionTime = 3 * time.Second
	// settleTime is how long it may take until all running nodes have a new level.
	settleTime = 5 * time.Second
	// finishTime bounds a finish that no master carries out.
	finishTime = time.Minute
)

// survey is what all running nodes know together.
type survey struct {
	nodes []Record
	// unsure says why that may not be everything, or why a new level could not be stored everywhere.
	unsure []string
}

func (s *Service) survey(ctx context.Context) (v survey) {
	all := Roster{}
	all.Merge(s.records()...)
	if s.o.Members == nil {
		return survey{nodes: all.List()}
	}
	select {
	case <-s.o.Members.Joined():
	default:
		v.unsure = append(v.unsure, "this node has not reached the others yet")
	}
	s.askOthers(ctx, func(ctx context.Context, peer v1.UpgradeServiceClient) (func(), error) {
		resp, err := peer.DescribeUpgrade(ctx, &v1.DescribeUpgradeRequest{})
		return func() { all.Merge(recordsOf(resp.GetNodes())...) }, err
	}, func(n membership.Node, err error) {
		v.unsure = append(v.unsure, fmt.Sprintf("node %s does not answer: %s", n.Name, status.Convert(err).Message()))
	})
	sets := s.o.Router.Info(ctx).ReplicaSets
	for _, set := range sets {
		for _, m := range set.Group {
			all.Merge(Record{Name: m.GetId(), Down: true})
		}
	}
	v.nodes, v.unsure = all.List(), append(v.unsure, masterless(sets)...)
	return v
}

// whenSure repeats a survey until it is sure, for at most electionTime. An election often follows the last restart.
func whenSure(ctx context.Context, take func(context.Context) survey) survey {
	for began := time.Now(); ; {
		if v := take(ctx); len(v.unsure) == 0 || time.Since(began) >= electionTime || !pace.Sleep(ctx, lookEvery) {
			return v
		}
	}
}

// masterless names the replica sets that cannot store a level. It goes by the store's own list of them: this node may never
// have seen one that is down, and may have seen nodes of one that was never created.
func masterless(seen []router.ReplicaSetInfo) (all []string) {
	var names, gone []string
	for _, set := range seen {
		if len(set.Group) > 0 {
			names, gone = append(append(names, set.Name), set.Known...), append(gone, set.Gone...)
		}
	}
	if len(names) == 0 {
		return []string{"no node with data answers; start those with storage, or bootstrap the cluster"}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		i := slices.IndexFunc(seen, func(set router.ReplicaSetInfo) bool { return set.Name == name })
		if i < 0 && !slices.Contains(gone, name) || i >= 0 && seen[i].Master == "" {
			all = append(all, fmt.Sprintf("replica set %s has no master; start a majority of its members", name))
		}
	}
	return all
}

// behind returns the nodes that are not known to support a level, except those that are down and named in without.
func behind(nodes []Record, level feature.Level, without []string) []Record {
	return slices.DeleteFunc(slices.Clone(nodes), func(n Record) bool {
		return n.Max >= level || n.Down && slices.Contains(without, n.Name)
	})
}

// obstacles returns why the level cannot be raised, in sentences.
func (v survey) obstacles(to feature.Level, without []string) (all []string) {
	for _, n := range behind(v.nodes, to, without) {
		const orLeaveOut = "; start it with this version, or pass --without %[1]s if it is gone for good"
		switch {
		case !n.Down:
			all = append(all, fmt.Sprintf("node %s runs version %s; upgrade it", n.Name, n.Version))
		case n.Max == 0:
			all = append(all, fmt.Sprintf("node %s is down, and its version is not known"+orLeaveOut, n.Name))
		default:
			all = append(all, fmt.Sprintf("node %s is down, and last ran version %s"+orLeaveOut, n.Name, n.Version))
		}
	}
	return append(all, v.unsure...)
}

func (s *Service) DescribeUpgrade(ctx context.Context, _ *v1.DescribeUpgradeRequest) (*v1.DescribeUpgradeResponse, error) {
	v := s.survey(ctx)
	resp := s.describe(v.nodes)
	if s.o.Gate.Level() < feature.Newest {
		resp.Obstacles = v.obstacles(feature.Newest, nil)
	}
	return resp, nil
}

func (s *Service) FinishUpgrade(ctx context.Context, req *v1.FinishUpgradeRequest) (*v1.FinishUpgradeResponse, error) {
	to := cmp.Or(feature.Level(req.GetLevel()), feature.Newest)
	if to < feature.ExtensibleRows || to > feature.Newest {
		return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "this node can raise the level to one from %d to %d, not to %d", feature.ExtensibleRows, feature.Newest, to)
	}
	ctx, cancel := context.WithTimeout(ctx, finishTime)
	defer cancel()
	s.look()
	from := s.o.Gate.Level()
	if from < to {
		v := whenSure(ctx, s.survey)
		for _, name := range req.GetWithout() {
			if i := slices.IndexFunc(v.nodes, func(n Record) bool { return n.Name == name }); i < 0 {
				return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "only nodes that are down can be left out, and no node is named %.100q", name)
			} else if !v.nodes[i].Down {
				return nil, reason.New(codes.InvalidArgument, reason.InvalidRequest, nil, "only nodes that are down can be left out, and %s is running", name)
			}
		}
		if obstacles := v.obstacles(to, req.GetWithout()); len(obstacles) > 0 {
			return nil, reason.New(codes.FailedPrecondition, reason.UpgradeBlocked, nil, "the feature level stays at %d: %s", from, strings.Join(obstacles, ". Also, "))
		}
	}
	if err := s.raiseAll(ctx, to); err != nil {
		return nil, err
	}
	return &v1.FinishUpgradeResponse{PreviousLevel: uint32(from), Level: uint32(max(from, to))}, nil
}

// commonLevel returns the highest level that all nodes are known to support.
func commonLevel(nodes []Record) feature.Level {
	level := feature.Newest
	for _, n := range nodes {
		level = min(level, n.Max)
	}
	return level
}

// BeginAtNewest puts a store that has just been created at the newest level that all nodes support.
func (s *Service) BeginAtNewest(ctx context.Context) {
	// Nobody is asked whether it answers, because that would leave a new cluster behind for no good reason.
	nodes := s.records()
	var err error
	if level := min(commonLevel(nodes), cmp.Or(s.o.BeginAt, feature.Newest)); level > feature.Base {
		err = s.raiseAll(ctx, level)
	}
	if older := behind(nodes, feature.Newest, nil); err == nil && len(older) > 0 {
		err = fmt.Errorf("node %s does not support it", older[0].Name)
	}
	if err != nil {
		s.o.Logger.Warn("the new store is not at the newest feature level; see: switchyard cluster upgrade status", "err", err)
	}
}

// raiseAll asks the masters to record a level, and waits until the running nodes have it. One master is enough, since the
// others follow by themselves. So a member that lags does not hold it up for long.
func (s *Service) raiseAll(ctx context.Context, to feature.Level) error {
	for began := time.Now(); ; {
		lags := func(n membership.Node) bool {
			return n.Levels.Current < to || n.Levels.Stored != 0 && n.Levels.Stored < to
		}
		if s.look(); s.o.Gate.Level() >= to && (!slices.ContainsFunc(s.nodes(), lags) || time.Since(began) > settleTime) {
			return nil
		}
		failure := s.raise(ctx, to)
		if s.o.Gate.Level() < to {
			s.askOthers(ctx, func(ctx context.Context, peer v1.UpgradeServiceClient) (func(), error) {
				_, err := peer.FinishUpgrade(ctx, &v1.FinishUpgradeRequest{Level: uint32(to)})
				return func() {}, err
			}, func(_ membership.Node, err error) { failure = err })
		}
		if !pace.Sleep(ctx, lookEvery/4) {
			return reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the new level may or may not have been stored (%v); run the command again", cmp.Or(failure, ctx.Err()))
		}
	}
}
