package admin

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// formPause is the time between two surveys of a node that has no place in its cluster yet.
	formPause = 250 * time.Millisecond
	// formTime bounds one action. It may wait for a node that has just died, and the next survey knows better.
	formTime = 20 * time.Second
)

// Form does this node's part in giving the cluster a shape, and returns when nothing is left to do or ctx ends. own is
// the node's engine, or nil without storage. status is told what the node waits for, or "".
func (s *Service) Form(ctx context.Context, shape Shape, own engine.Group, status func(string)) {
	select {
	case <-s.members.Joined():
	case <-ctx.Done():
		return
	}
	self := s.members.Self()
	var last step
	var failure string
	for {
		nodes, err := group(s.nodes())
		next := waitFor("%v", err)
		if err == nil {
			next = shape.nextStep(self.Name, self.ReplicaSet, s.survey(ctx, nodes), int(s.router.BucketCount()))
		}
		if next != last {
			last, failure = next, ""
			if next.why != "" {
				s.log.Info("forming the cluster", "status", next.why)
			}
		}
		status(next.why + failure)
		if next.action == finished {
			return
		}
		if err := s.take(ctx, next.action, self, nodes[self.ReplicaSet], own); err != nil && ctx.Err() == nil {
			if text := "; the last attempt failed: " + err.Error(); text != failure {
				failure = text
				s.log.Warn("cannot form the cluster yet; retrying", "status", next.why, "err", err)
			}
		}
		if !pace.Sleep(ctx, formPause) {
			return
		}
	}
}

// survey asks all storage nodes at once.
func (s *Service) survey(ctx context.Context, nodes map[string][]membership.Node) survey {
	sets := survey{}
	var asking sync.WaitGroup
	for set, members := range nodes {
		slices.SortFunc(members, func(a, b membership.Node) int { return strings.Compare(a.Name, b.Name) })
		reports := make([]report, len(members))
		sets[set] = reports
		for i, n := range members {
			asking.Go(func() {
				info, err := s.info(ctx, set, n.Name)
				if reports[i] = (report{silent: true}); err == nil {
					reports[i] = reportOf(info)
				}
				reports[i].name, reports[i].set = n.Name, set
			})
		}
	}
	asking.Wait()
	return sets
}

func reportOf(info *v1.StorageInfoResponse) report {
	state := engine.State(info.GetEngineState())
	r := report{
		hasData: info.GetGroup() != "" || len(info.GetMembers()) > 0 || state == engine.Damaged || state == engine.Failed,
		master:  state == engine.Master, term: info.GetTerm(), inStore: info.GetClusterId() != "",
		known: info.GetKnownReplicaSets(), removed: info.GetRemovedReplicaSets(),
	}
	// An empty database may have taken the place of one that other nodes remember.
	warning := shard.Code(info.GetWarningCode())
	r.hasData = r.hasData || warning == shard.LostCommits
	r.silent = warning == shard.OutOfSync && state == engine.Starting
	for _, m := range info.GetMembers() {
		r.members = append(r.members, m.GetId())
	}
	for state, n := range info.GetBuckets() {
		if shard.State(state).CanRead() {
			r.buckets += int(n)
		}
	}
	return r
}

// take carries out an action. nodes are those of this node's replica set.
func (s *Service) take(ctx context.Context, a action, self membership.Node, nodes []membership.Node, own engine.Group) (err error) {
	ctx, cancel := context.WithTimeout(ctx, formTime)
	defer cancel()
	switch a {
	case createStore:
		err = s.createStore(ctx, nodes, own)
	case addSet:
		_, err = s.AddReplicaSet(ctx, &v1.AddReplicaSetRequest{Name: self.ReplicaSet, Members: int32(len(nodes))})
	case joinSet:
		_, err = s.AddReplica(ctx, &v1.AddReplicaRequest{ReplicaSet: self.ReplicaSet, Node: self.Name})
	}
	return err
}

// createStore creates the store on the nodes of firstSet, or continues to.
func (s *Service) createStore(ctx context.Context, nodes []membership.Node, own engine.Group) error {
	f, err := s.find(ctx, firstSet, nodes)
	if err != nil {
		return err
	}
	found := map[string]Found{firstSet: f}
	plans, err := Plan(s.clusterID, s.router.BucketCount(), Wanted{}, found)
	if err != nil {
		return err
	}
	if err := checkSameFunctions(found); err != nil {
		return err
	}
	// The feature level is stored before the buckets. Afterwards, a node that continues could not tell a new store
	// from data that may have to go back to an earlier version.
	if len(f.Buckets) == 0 && s.created != nil {
		if f.Master == "" {
			if err := own.Bootstrap(ctx, plans[0].Members); err != nil {
				return err
			}
		}
		s.created(ctx)
		plans[0].Placement = s.firstPlacement()
	}
	if err := s.make(ctx, plans[0], setNames{listed: []string{firstSet}}); err != nil {
		return err
	}
	s.noteCreated(plans[0])
	return nil
}
