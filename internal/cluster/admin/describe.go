package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/rebalancer"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// States of a member, besides those of its engine.
const (
	memberNone        = "none"        // its node is there, and no group has it
	memberUnreachable = "unreachable" // it does not answer
)

func memberState(set *router.ReplicaSetInfo, m *router.MemberInfo) string {
	switch {
	case m.Err != nil:
		return memberUnreachable
	case inGroup(set, m.ID):
	case m.State == engine.Starting, m.State == engine.Replica && set.Master != "" && len(set.Group) > 0: // or it was removed
		return memberNone
	}
	return m.State.String()
}

// groupOf returns the members of a replica set as it knows them. A single node has another name in
// its group of one than in the router.
func groupOf(set *router.ReplicaSetInfo) []*v1.StorageMember {
	if len(set.Group) == 1 && len(set.Members) == 1 && set.Master != "" {
		return []*v1.StorageMember{{Id: set.Master, Address: set.Members[0].Address, Voter: true}}
	}
	return set.Group
}

func inGroup(set *router.ReplicaSetInfo, id string) bool {
	return slices.ContainsFunc(groupOf(set), func(m *v1.StorageMember) bool { return m.GetId() == id })
}

// part says that a replica set is part of the store. One in this process that runs by itself has
// no cluster id. Without a master neither id nor buckets may be known yet; then it counts that there is data.
func part(set *router.ReplicaSetInfo) bool {
	if set.ClusterID != "" || set.Master == "" && len(set.Remains.Holders) > 0 {
		return true
	}
	for state, n := range set.Buckets {
		if state != shard.Absent && n > 0 {
			return true
		}
	}
	return false
}

func (s *Service) DescribeStore(ctx context.Context, _ *v1.DescribeStoreRequest) (*v1.DescribeStoreResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.DescribeStoreResponse, error) {
		ofNodes := make(chan []*v1.StoreAlert, 1)
		go func() { ofNodes <- s.nodeAlerts(ctx) }()
		info := s.router.Info(ctx)
		for _, text := range disagreements(s.nodes(), time.Now()) {
			info.Level = router.Red
			info.Alerts = slices.Insert(info.Alerts, 0, router.Alert{Level: router.Red, Code: shard.InvalidConfig, Text: text})
		}
		resp := s.describeStore(info)
		// While buckets are unavailable, nodes are unready because of that.
		if more := <-ofNodes; len(more) > 0 && info.Level != router.Red {
			resp.Level = max(info.Level, router.Yellow).String()
			resp.Alerts = append(resp.Alerts, more...)
		}
		return resp, nil
	})
}

// disagreements describes the settings that must be the same on all nodes and are not.
func disagreements(nodes []membership.Node, now time.Time) []string {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n membership.Node) bool {
		return !n.Spread.Known || n.Roles&(membership.Frontend|membership.Matching) == 0
	})
	var sizes []string
	for i, n := range nodes {
		if i == 0 || !n.Spread.Agrees(nodes[0].Spread, now) {
			sizes = append(sizes, n.Spread.String()+" on "+n.Name)
		}
	}
	if len(sizes) < 2 {
		return nil
	}
	return []string{"matching.spread.size differs (" + strings.Join(sizes, "; ") + "), so some partitions cannot be reached; set the same on all nodes"}
}

func (s *Service) describeStore(info router.Info) *v1.DescribeStoreResponse {
	resp := &v1.DescribeStoreResponse{
		Level: info.Level.String(), ClusterId: s.clusterID, BucketCount: s.router.BucketCount(),
		ReadWrite: uint32(info.Buckets.ReadWrite), ReadOnly: uint32(info.Buckets.ReadOnly),
		Unreachable: uint32(info.Buckets.Unreachable), Unknown: uint32(info.Buckets.Unknown),
	}
	for _, a := range info.Alerts {
		resp.Alerts = append(resp.Alerts, &v1.StoreAlert{Level: a.Level.String(), Code: a.Code.String(), ReplicaSet: a.ReplicaSet, Member: a.Member, Text: a.Text})
	}
	target := targetCounts(info)
	for i := range info.ReplicaSets {
		set := replicaSetStatus(&info.ReplicaSets[i])
		if n, ok := target[set.GetName()]; ok {
			set.Target = new(uint32(n))
		}
		setFormerFields(set)
		resp.ReplicaSets = append(resp.ReplicaSets, set)
	}
	return resp
}

func replicaSetStatus(f *router.ReplicaSetInfo) *v1.ReplicaSetStatus {
	set := &v1.ReplicaSetStatus{
		Name: f.Name, Master: f.Master, Weight: f.Weight, Locked: f.Locked, Buckets: map[string]uint32{}, Moves: f.Moves,
		Applied: f.Status.Applied, StateBytes: f.Status.StateBytes, Bootstrapped: part(f), Shared: f.Status.Shared,
	}
	slices.SortFunc(set.Moves, func(a, b *v1.BucketMove) int { return cmp.Compare(a.GetBucket(), b.GetBucket()) })
	for state, n := range f.Buckets {
		if state != shard.Absent && n > 0 {
			set.Buckets[state.String()] = uint32(n)
		}
	}
	for i := range f.Members {
		m := &f.Members[i]
		if m.Err != nil && !f.Belongs(m.ID) {
			continue // it was taken out, or never was a member
		}
		r := &v1.ReplicaStatus{
			Id: m.ID, Address: m.Address, Zone: m.Zone, State: memberState(f, m), Warning: m.Warning, Applied: m.Applied, Lag: m.Lag,
		}
		if m.Err != nil {
			r.Error = m.Err.Error()
		}
		for _, g := range groupOf(f) {
			if g.GetId() == m.ID {
				r.Voter = new(g.GetVoter())
				r.Rebuild = g.GetRebuild()
			}
		}
		set.Members = append(set.Members, r)
	}
	// Those of the group whose nodes nobody has seen.
	for _, g := range groupOf(f) {
		if !slices.ContainsFunc(f.Members, func(m router.MemberInfo) bool { return m.ID == g.GetId() }) {
			set.Members = append(set.Members, &v1.ReplicaStatus{
				Id: g.GetId(), Address: g.GetAddress(), State: memberUnreachable, Voter: new(g.GetVoter()),
				Error: "its node has not been seen since this node started",
			})
		}
	}
	return set
}

// weighed are the replica sets as the rebalancer sees them; false when one does not answer.
func weighed(info router.Info) (sets []rebalancer.Set, ok bool) {
	for i := range info.ReplicaSets {
		f := &info.ReplicaSets[i]
		if f.Master == "" {
			if part(f) || !answers(f) {
				return nil, false
			}
			continue // not part of the store yet
		}
		if !part(f) {
			continue
		}
		set := rebalancer.Set{Name: f.Name, Weight: f.Weight, Locked: f.Locked}
		for state, n := range f.Buckets {
			if state.Valid() {
				set.Counts[state] = n
			}
		}
		sets = append(sets, set)
	}
	return sets, true
}

func answers(f *router.ReplicaSetInfo) bool {
	return slices.ContainsFunc(f.Members, func(m router.MemberInfo) bool { return m.Err == nil })
}

// targetCounts are how many buckets each set should have; nothing when that cannot be told.
func targetCounts(info router.Info) map[string]int {
	sets, ok := weighed(info)
	if !ok {
		return nil
	}
	target, err := rebalancer.Target(sets)
	if err != nil {
		return nil
	}
	out := map[string]int{}
	for i := range sets {
		out[sets[i].Name] = target[i]
	}
	return out
}

func (s *Service) DescribeCluster(ctx context.Context, _ *v1.DescribeClusterRequest) (*v1.DescribeClusterResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.DescribeClusterResponse, error) {
		resp := &v1.DescribeClusterResponse{ClusterId: s.clusterID, BucketCount: s.router.BucketCount(), Warnings: disagreements(s.nodes(), time.Now())}
		resp.Level, resp.NewestLevel = uint32(s.level.Level()), uint32(feature.Newest)
		if s.members != nil {
			resp.Self = s.members.Self().Name
		}
		if rule, known := s.router.Placement(); known {
			resp.Placement = describePlacement(rule, time.Now())
		}
		byName := map[string]*v1.ClusterNode{}
		for _, n := range s.nodes() {
			byName[n.Name] = clusterNode(n, time.Now())
		}
		// Members answer at once, but the call may wait for one that does not.
		asked := time.Now()
		info := s.router.Info(ctx)
		for _, set := range s.describeStore(info).GetReplicaSets() {
			for _, m := range set.GetMembers() {
				node := byName[m.GetId()]
				if node == nil {
					node = &v1.ClusterNode{Name: m.GetId(), Roles: []string{"storage"}, Zone: m.GetZone(), InternalAddress: m.GetAddress(), ReplicaSet: set.GetName(), State: "gone"}
					if s.members == nil {
						// There is no other node than this one.
						node.State, node.Version, node.MaxLevel = "active", version.String(), uint32(feature.Newest)
					}
					byName[m.GetId()] = node
				}
				if node.GetReplicaSet() == set.GetName() {
					node.MemberState = m.GetState()
				}
			}
		}
		for _, set := range info.ReplicaSets {
			for _, m := range set.Members {
				if node := byName[m.ID]; node != nil && m.Uptime > 0 {
					node.Uptime = durationpb.New(m.Uptime.Truncate(time.Second))
					if m.SyncTime > 0 {
						node.SyncTime = durationpb.New(m.SyncTime)
					}
				}
			}
		}
		resp.Events = s.journal.list(info, asked)
		resp.Nodes = slices.SortedFunc(maps.Values(byName), func(a, b *v1.ClusterNode) int { return cmp.Compare(a.GetName(), b.GetName()) })
		return resp, nil
	})
}

func clusterNode(n membership.Node, now time.Time) *v1.ClusterNode {
	out := &v1.ClusterNode{
		Name: n.Name, Zone: n.Zone, PublicAddress: n.PublicAddress, InternalAddress: n.InternalAddress, ReplicaSet: n.ReplicaSet,
		State: "active", Version: n.Version(), MaxLevel: uint32(n.Supports()),
	}
	if n.Roles != 0 {
		out.Roles = strings.Split(n.Roles.String(), ",")
	}
	if n.Start > 0 && n.Start != membership.NotYet {
		out.Start = timestamppb.New(time.Unix(n.Start, 0))
	}
	if n.Stop > 0 {
		out.Stop = timestamppb.New(time.Unix(n.Stop, 0))
	}
	switch {
	case n.Acts(now) && n.Stop == 0:
	case now.Unix() < n.Start:
		out.State = "starting"
	default:
		out.State = "draining"
	}
	return out
}

func (s *Service) LocateKey(ctx context.Context, req *v1.LocateKeyRequest) (*v1.LocateKeyResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.LocateKeyResponse, error) {
		resp := &v1.LocateKeyResponse{Bucket: req.GetBucket()}
		if req.GetBucket() == 0 {
			hash, err := hashOf(req.GetKey())
			if err != nil {
				return nil, err
			}
			resp.Hash, resp.Bucket = hash, uint32(shard.BucketOf(hash, s.router.BucketCount()))
		}
		b, err := list([]*v1.BucketSpan{{First: resp.GetBucket(), Last: resp.GetBucket()}}, s.router.BucketCount())
		if err != nil {
			return nil, err
		}
		at, err := s.look(ctx).owner(b[0])
		if err != nil {
			return nil, err
		}
		resp.ReplicaSet, resp.State = at.set, at.state.String()
		// Who answers as the master; that it does not, is no reason to say nothing.
		_ = s.onMaster(ctx, at.set, func(ctx context.Context, c v1.StorageServiceClient) error {
			info, err := c.StorageInfo(ctx, &v1.StorageInfoRequest{})
			resp.Master = info.GetMember()
			return err
		})
		return resp, nil
	})
}

func hashOf(k *v1.ShardingKey) (uint32, error) {
	parts := make([]any, 0, len(k.GetParts()))
	for _, p := range k.GetParts() {
		switch v := p.GetValue().(type) {
		case *v1.ShardingKey_Part_Text:
			parts = append(parts, v.Text)
		case *v1.ShardingKey_Part_Number:
			parts = append(parts, int(v.Number))
		case *v1.ShardingKey_Part_Bytes:
			parts = append(parts, v.Bytes)
		default:
			return 0, invalid("a part of the key is empty")
		}
	}
	if len(parts) == 0 {
		return 0, invalid("set a key or a bucket")
	}
	hash := shard.MPCRC32
	switch k.GetHash() {
	case v1.KeyHash_KEY_HASH_UNSPECIFIED, v1.KeyHash_KEY_HASH_MPCRC32:
	case v1.KeyHash_KEY_HASH_STRCRC32:
		hash = shard.STRCRC32
	default:
		return 0, invalid("unknown hash function %v", k.GetHash())
	}
	h, err := hash(parts...)
	if err != nil {
		return 0, invalid("%v", err)
	}
	return h, nil
}
