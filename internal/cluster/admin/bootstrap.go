package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// retryPause is between two tries of what passes.
const retryPause = 50 * time.Millisecond

// needsCluster is the error on a single node.
func (s *Service) needsCluster() error {
	if s.members == nil || s.clusterID == "" {
		return misconfigured("", "this is a single node, whose store was created at its first start; to run a cluster, set cluster.id on all nodes")
	}
	return nil
}

func (s *Service) BootstrapCluster(ctx context.Context, req *v1.BootstrapClusterRequest) (*v1.BootstrapClusterResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.BootstrapClusterResponse, error) {
		if err := s.needsCluster(); err != nil {
			return nil, err
		}
		select {
		case <-s.members.Joined():
		default:
			return nil, &plain{&shard.Error{Code: shard.UnreachableReplica}, "this node has not reached any of its cluster.seeds yet, so it does not know the other nodes; check the addresses and try again"}
		}
		wanted := Wanted{ReplicaSets: int(req.GetReplicaSets()), Members: int(req.GetMembers()), Weights: req.GetWeights()}
		plans, empty, err := s.plan(ctx, wanted)
		if err != nil {
			return nil, err
		}
		resp := &v1.BootstrapClusterResponse{ClusterId: s.clusterID, BucketCount: s.router.BucketCount()}
		var names []string
		for _, p := range plans {
			resp.ReplicaSets = append(resp.ReplicaSets, p.message())
			names = append(names, p.Name)
		}
		if req.GetDryRun() {
			return resp, nil
		}
		for _, p := range plans {
			if p.Done {
				continue
			}
			if empty {
				p.Placement = s.firstPlacement()
			}
			if err := s.make(ctx, p, setNames{listed: names}); err != nil {
				return nil, fmt.Errorf("replica set %s was not created; run the same command again to continue: %w", p.Name, err)
			}
			s.noteCreated(p)
		}
		// Data that was there before may have to go back to the version that wrote it.
		if empty && s.created != nil {
			s.created(ctx)
		}
		return resp, nil
	})
}

func (s *Service) noteCreated(p Planned) {
	s.journal.changed("Replica set %s was created", p.Name)
	s.log.Info("replica set created", "replica_set", p.Name, "members", len(p.Members), "buckets", len(p.Buckets), "weight", p.Weight)
}

// plan finds out what is to be made of the nodes that are there. empty says that none of them has buckets yet.
func (s *Service) plan(ctx context.Context, w Wanted) (_ []Planned, empty bool, _ error) {
	sets, err := group(s.nodes())
	if err != nil {
		return nil, false, err
	}
	empty = true
	// A store that exists is refused as such also when some of its nodes are missing.
	wrong := checkWanted(w, sets)
	found := map[string]Found{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, nodes := range sets {
		wg.Go(func() {
			f, e := s.find(ctx, name, nodes)
			mu.Lock()
			defer mu.Unlock()
			found[name], empty = f, empty && len(f.Buckets) == 0
			if e != nil && (err == nil || errors.Is(e, shard.NonEmpty)) {
				err = e
			}
		})
	}
	wg.Wait()
	if errors.Is(err, shard.NonEmpty) {
		return nil, false, err
	}
	if wrong = cmp.Or(wrong, err); wrong != nil {
		return nil, false, missing(wrong, found)
	}
	plans, err := Plan(s.clusterID, s.router.BucketCount(), w, found)
	return plans, empty, cmp.Or(err, checkSameFunctions(found))
}

// find asks all nodes of a replica set. All must answer, and NON_EMPTY is returned when one of them has
// data that is not to be touched.
func (s *Service) find(ctx context.Context, name string, nodes []membership.Node) (Found, error) {
	f := Found{Members: nodes, Weight: 1, Functions: map[string][]string{}}
	said, err := s.ask(ctx, name, nodes)
	from, taken := speaker(name, said)
	if taken != nil {
		return f, taken
	}
	f.Master = from
	if info := said[from]; info.GetClusterId() != "" {
		f.ClusterID, f.Known, f.Weight = info.GetClusterId(), info.GetKnownReplicaSets(), info.GetWeight()
	}
	if err != nil {
		return f, err
	}
	for _, n := range nodes {
		f.Functions[n.Name] = said[n.Name].GetFunctions()
		switch info := said[n.Name]; {
		case info.GetReplicaSet() != name:
			return f, misconfigured(name, "node %s is configured for replica set %s", n.Name, info.GetReplicaSet())
		case info.GetBucketCount() != s.router.BucketCount():
			return f, misconfigured(name, "node %s has bucket_count %d, but this node has %d", n.Name, info.GetBucketCount(), s.router.BucketCount())
		case engine.State(info.GetEngineState()) == engine.Failed:
			return f, &shard.Error{Code: shard.StoreFailed, ReplicaSet: name, Reason: "node " + n.Name + ": " + info.GetEngineError()}
		}
	}
	if from == "" {
		return f, nil
	}
	err = s.onMember(ctx, name, from, func(ctx context.Context, c v1.StorageServiceClient) error {
		f.Buckets = nil
		stream, err := c.ListBuckets(ctx, &v1.ListBucketsRequest{WithoutSizes: true})
		if err != nil {
			return err
		}
		return each(stream, func(resp *v1.ListBucketsResponse) error {
			for _, b := range resp.GetBuckets() {
				if b.GetBucket() < 1 || b.GetBucket() > s.router.BucketCount() {
					return misconfigured(name, "it has bucket %d, which is out of range", b.GetBucket())
				}
				f.Buckets = append(f.Buckets, shard.BucketID(b.GetBucket()))
			}
			return nil
		})
	})
	return f, err
}

// ask asks nodes for the condition of their members, all at once. Those that do not answer are missing
// in what it returns, and the error is about one of them.
func (s *Service) ask(ctx context.Context, set string, nodes []membership.Node) (said map[string]*v1.StorageInfoResponse, err error) {
	said = map[string]*v1.StorageInfoResponse{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			info, e := s.info(ctx, set, n.Name)
			mu.Lock()
			defer mu.Unlock()
			if e == nil {
				said[n.Name] = info
			} else if err == nil {
				err = fmt.Errorf("node %s of replica set %s must answer before it can be made part of the store: %w", n.Name, set, e)
			}
		})
	}
	wg.Wait()
	return said, err
}

// onMember calls fn with one member. It gives the router time to hear of it.
func (s *Service) onMember(ctx context.Context, set, id string, fn func(context.Context, v1.StorageServiceClient) error) (err error) {
	call := pace.Call{Retrier: s.retrier}
	defer func() { call.End(err) }()
	wait, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	for {
		err := s.router.OnMember(wait, set, id, fn)
		if wait.Err() != nil && ctx.Err() == nil {
			err = unanswered(shard.UnreachableReplica, set, "member "+id, err)
		}
		if !errors.Is(err, shard.UnreachableReplica) && !errors.Is(err, shard.NoSuchReplicaSet) {
			return err
		}
		if !call.Again(wait, err) {
			return err
		}
	}
}

// info asks a member for its condition.
func (s *Service) info(ctx context.Context, set, id string) (info *v1.StorageInfoResponse, err error) {
	err = s.onMember(ctx, set, id, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
		info, err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
		return err
	})
	return info, err
}

// make makes a replica set, with all that is known of the others.
func (s *Service) make(ctx context.Context, p Planned, names setNames) (err error) {
	req := &v1.BootstrapStorageRequest{
		ClusterId: s.clusterID, BucketCount: s.router.BucketCount(), ReplicaSet: p.Name, Weight: p.Weight, Drained: p.Weight == 0,
		Buckets: rangesOf(spansOf(slices.Clone(p.Buckets))), Members: p.message().GetMembers(),
		ReplicaSets: names.listed, RemovedReplicaSets: names.removed, Generations: names.generations, Placement: p.Placement,
	}
	call := pace.Call{Retrier: s.retrier}
	defer func() { call.End(err) }()
	for unsure := false; ; {
		// One that has begun already has a master; else any member will do, and it is always the same.
		at := p.Members[0].ID
		for _, m := range p.Members {
			info, err := s.info(ctx, p.Name, m.ID)
			if err == nil && engine.State(info.GetEngineState()) == engine.Master {
				at = m.ID
			}
		}
		err := s.router.OnMember(ctx, p.Name, at, func(ctx context.Context, c v1.StorageServiceClient) error {
			_, err := c.BootstrapStorage(ctx, req)
			return err
		})
		if unsure && errors.Is(err, shard.NonEmpty) {
			if info, e := s.masterInfo(ctx, p.Name); e == nil && info.GetClusterId() == s.clusterID {
				return nil // it was made by the try whose outcome was not known
			}
		}
		if !errors.Is(err, shard.NonMaster) && !errors.Is(err, shard.OutcomeUnknown) {
			return err
		}
		unsure = unsure || errors.Is(err, shard.OutcomeUnknown)
		// Somebody else has become master meanwhile.
		if !call.Again(ctx, err) {
			return err
		}
	}
}

func (s *Service) AddReplicaSet(ctx context.Context, req *v1.AddReplicaSetRequest) (*v1.AddReplicaSetResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.AddReplicaSetResponse, error) {
		if err := s.needsCluster(); err != nil {
			return nil, err
		}
		weight := 1.0
		if req.Weight != nil {
			weight = req.GetWeight()
		}
		if err := checkWeight(req.GetName(), weight); err != nil {
			return nil, err
		}
		sets, err := group(s.nodes())
		if err != nil {
			return nil, err
		}
		nodes, ok := sets[req.GetName()]
		if !ok {
			return nil, noSet(req.GetName(), slices.Sorted(maps.Keys(sets)))
		}
		if err := checkMembers(req.GetName(), nodes, int(req.GetMembers())); err != nil {
			return nil, err
		}
		known, err := s.knownSets(ctx)
		if err != nil {
			return nil, err
		}
		others, names, err := s.usedNames(ctx, s.lookAt(ctx, known), without(known, req.GetName()))
		if err != nil {
			return nil, err
		}
		// Only a set without data may join. Another one has buckets of its own, and then two sets would own
		// the same bucket.
		f, err := s.find(ctx, req.GetName(), nodes)
		switch {
		case err != nil:
			return nil, err
		case f.ClusterID != "" && !slices.Contains(known, req.GetName()):
			return nil, &plain{&shard.Error{Code: shard.NonEmpty, ReplicaSet: req.GetName()},
				"replica set " + req.GetName() + " was removed from the store, but its nodes still have their old data; start them with empty data directories or an empty schema, then add it again"}
		case f.ClusterID != "":
			return nil, &shard.Error{Code: shard.NonEmpty, ReplicaSet: req.GetName(), Reason: "it is already part of cluster " + f.ClusterID}
		case len(f.Buckets) > 0:
			return nil, &shard.Error{Code: shard.NonEmpty, ReplicaSet: req.GetName(), Bucket: f.Buckets[0], Reason: "it already has buckets; only an empty replica set can be added"}
		case slices.Contains(names.listed, req.GetName()):
			return nil, notReplaceable(req.GetName())
		}
		if err := s.checkNewSet(ctx, req.GetName(), f, others); err != nil {
			return nil, err
		}
		// If the call fails after this point, it can be repeated.
		names.add(req.GetName())
		if g := names.generations[req.GetName()]; g > 0 {
			// The others must shut out the former nodes before the new ones can get buckets.
			if err := s.tellSets(ctx, others, &v1.ForgetReplicaSetRequest{ReplicaSet: req.GetName(), Removal: true, Generation: g}); err != nil {
				return nil, err
			}
		}
		p := Planned{Name: req.GetName(), Members: newMembers(nodes), Weight: weight}
		if err := s.make(ctx, p, names); err != nil {
			return nil, err
		}
		s.journal.changed("Replica set %s joined the store", p.Name)
		s.log.Info("replica set added", "replica_set", p.Name, "members", len(p.Members), "weight", weight)
		return &v1.AddReplicaSetResponse{ReplicaSet: p.message()}, nil
	})
}

// notReplaceable refuses to create a replica set of the store again. Its former nodes may return, and routers could
// not tell the two apart.
func notReplaceable(name string) error {
	return &plain{&shard.Error{Code: shard.NonEmpty, ReplicaSet: name}, fmt.Sprintf(
		"replica set %[1]s is already part of the store; start the nodes that have its data, or see switchyard recover --help. "+
			"If every copy is lost, stop its nodes, list its buckets with switchyard shard check, create them on another replica set with switchyard shard force-create, "+
			"run switchyard cluster remove-set %[1]s, and add it again", name)}
}

// knownSets returns the names of the replica sets that are part of the store, which must exist.
func (s *Service) knownSets(ctx context.Context) ([]string, error) {
	known := map[string]bool{}
	info := s.router.Info(ctx)
	for i := range info.ReplicaSets {
		if f := &info.ReplicaSets[i]; part(f) {
			known[f.Name] = true
			for _, name := range f.Known {
				known[name] = true
			}
		}
	}
	if len(known) == 0 {
		return nil, misconfigured("", "the store does not exist yet, or none of its replica sets answers; create it with: switchyard cluster bootstrap")
	}
	return slices.Sorted(maps.Keys(known)), nil
}
