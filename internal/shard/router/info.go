package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// infoTime limits how long Info waits for a member.
const infoTime = 2 * time.Second

// lostPause is the pause before buckets that seem to be lost are looked for again.
const lostPause = 100 * time.Millisecond

// Level says how bad things are. The numbers are those of vshard.
type Level int

// Levels.
const (
	// Green: all is well.
	Green Level = 0
	// Yellow: something should be looked at.
	Yellow Level = 1
	// Orange: something is broken at the moment, or one more failure would be too many.
	Orange Level = 2
	// Red: some buckets are unavailable.
	Red Level = 3
)

func (l Level) String() string {
	switch l {
	case Green:
		return "green"
	case Yellow:
		return "yellow"
	case Orange:
		return "orange"
	case Red:
		return "red"
	}
	return fmt.Sprintf("Level(%d)", int(l))
}

// Alert is a problem that an operator should know about.
type Alert struct {
	Level Level
	// Code names the kind of alert.
	Code shard.Code
	// ReplicaSet is the replica set that the alert concerns, if there is one.
	ReplicaSet string
	// Text describes the problem and, where possible, what to do.
	Text string
	// Member is the member that is lagging, unreachable or has a warning, if the alert is about one.
	Member string
}

// Info is the condition of the store.
type Info struct {
	// Level is the highest level of the alerts.
	Level  Level
	Alerts []Alert
	// Buckets counts buckets by what can be done with them.
	Buckets BucketInfo
	// ReplicaSets are all of them, in order of their names.
	ReplicaSets []ReplicaSetInfo
	// Removed are replica sets that were removed from the store, but whose nodes have been seen
	// since. They are not in ReplicaSets.
	Removed []ReplicaSetInfo
	// Outsiders are the names under which nodes have appeared, but which were never added to the store. Only their
	// nodes that answer are in ReplicaSets.
	Outsiders []string
}

// BucketInfo counts buckets. The four add up to the bucket count, unless a bucket is on more
// than one replica set.
type BucketInfo struct {
	// ReadWrite can be read and written, ReadOnly only read.
	ReadWrite, ReadOnly int
	// Unreachable buckets were last known on a replica set that has no master.
	Unreachable int
	// Unknown buckets are on no replica set that has reported its buckets.
	Unknown int
}

// ReplicaSetInfo is the condition of one replica set.
type ReplicaSetInfo struct {
	Name string
	// ClusterID is the cluster to which it belongs, or empty before it was bootstrapped.
	ClusterID string
	// Master is the id of its master, empty when it has none that answers.
	Master string
	// Status is the condition of the master's engine or, without a master, that of a member
	// that answers.
	Status engine.Status
	// Weight and Locked are settings for the rebalancer.
	Weight float64
	Locked bool
	// Buckets counts its buckets by state.
	Buckets map[shard.State]int
	// Members are all of them.
	Members []MemberInfo
	// SplitPhase is "held" or "splitting" while bucket_count is being doubled, otherwise empty.
	SplitPhase string
	// Moves are the moves of buckets on which its master is working.
	Moves []*v1.BucketMove
	// Known are the replica sets that it has ever seen, without the removed ones, which
	// are in Gone.
	Known, Gone []string
	// Remains is what is left of the group, according to the data of the members that answer.
	Remains Remains
	// Masterless is how long there has been no master, or 0 if there is one.
	Masterless time.Duration
	// Group are its members according to the member that Status is from.
	Group []*v1.StorageMember
	// Forgotten are the members that have stopped because they hold committed log entries that the others lack.
	Forgotten []string
	// Departed are the nodes that have left a replica set with shared rows by stopping. They are not among Members.
	Departed []string
}

// Belongs reports whether a node is a member of the group, according to the master. It is true if
// that is unknown, and false for a node that has not been added yet, or was removed.
func (s *ReplicaSetInfo) Belongs(id string) bool {
	has := func(id string) bool {
		return slices.ContainsFunc(s.Group, func(m *v1.StorageMember) bool { return m.GetId() == id })
	}
	// A node that was never part of a larger group has another name in its own group of one. So if
	// not even the master is found by its name, the names cannot be compared.
	return !has(s.Master) || has(id)
}

// Fenced reports whether the master serves no buckets, because the replica set was recovered or removed.
func (s *ReplicaSetInfo) Fenced() bool {
	return slices.ContainsFunc(s.Members, func(m MemberInfo) bool {
		return m.ID == s.Master && slices.ContainsFunc(m.Alerts, func(a *v1.StorageAlert) bool { return shard.Code(a.GetCode()) == shard.MasterNotSynced })
	})
}

// Trouble returns the warning of a member that cannot use its store, or "".
func (s *ReplicaSetInfo) Trouble() string {
	for _, m := range s.Members {
		if m.WarningCode == shard.StoreFailed || m.WarningCode == shard.LostCommits {
			return "member " + m.ID + ": " + m.Warning
		}
	}
	return ""
}

// workingMasters returns the masters that no vote keeps apart. One that cannot commit has only yet to learn that it is deposed.
func (s *ReplicaSetInfo) workingMasters() (ids []string) {
	for _, m := range s.Members {
		if m.State == engine.Master && m.WarningCode != shard.StoreFailed && !s.Status.Votes() {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Answering returns the ids of the members that answer.
func (s *ReplicaSetInfo) Answering() (ids []string) {
	for _, m := range s.Members {
		if m.Err == nil {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// OnlyEmptyAnswer reports whether the nodes that answer have no data, while others, which may have it,
// do not answer.
func (s *ReplicaSetInfo) OnlyEmptyAnswer() bool {
	n := len(s.Answering())
	return s.Master == "" && len(s.Remains.Holders)+len(s.Remains.Damaged) == 0 && n > 0 && n < len(s.Members)
}

// MemberInfo is the condition of one member.
type MemberInfo struct {
	Member
	// Err is why it does not answer, or nil. If it is set, the fields below are empty.
	Err error
	// State is the state of its engine.
	State engine.State
	// Group is the id of the group whose data it has, or empty.
	Group string
	// Applied is the number of the last command that it has applied.
	Applied uint64
	// Incomplete means that it has no intact copy of the rows: they are damaged, or it is being filled.
	Incomplete bool
	// Lag is how many commands it is behind the master.
	Lag uint64
	// LagTime is for how long, at least, the master has had a command that this member lacks.
	LagTime time.Duration
	// Warning is a problem of its engine that an operator should look at, or empty. WarningCode classifies it.
	Warning     string
	WarningCode shard.Code
	// Alerts are the other problems that it reports.
	Alerts []*v1.StorageAlert
	// Functions are the sorted names of the users' functions that it has.
	Functions []string
	// Uptime is for how long it has been running, and SyncTime how long a sync of its log takes; 0 if it does not say.
	Uptime, SyncTime time.Duration
	// Elected says how long ago it became master, for the last few times.
	Elected []time.Duration
}

// Info asks every member of every replica set for its present condition, all in parallel, and waits
// for at most 2 s. If buckets seem to be lost, or to be on two replica sets, it asks once more: the
// bucket may have moved between two replies.
func (r *Router) Info(ctx context.Context) Info {
	ctx, cancel := context.WithTimeout(ctx, infoTime)
	defer cancel()
	i := r.inspect(ctx)
	if len(i.lost)+len(i.twice)+len(i.contested) > 0 {
		select {
		case <-time.After(lostPause):
			again := r.inspect(ctx)
			// A bucket is lost only if no replica set had it either time. One that is missing only
			// now has begun to move since.
			maps.DeleteFunc(again.lost, func(b int, _ bool) bool { return !i.lost[b] })
			again.twice = slices.DeleteFunc(again.twice, func(b string) bool { return !slices.Contains(i.twice, b) })
			maps.DeleteFunc(again.contested, func(set, masters string) bool { return i.contested[set] != masters })
			i = again
		case <-ctx.Done():
		}
	}
	return i.judge()
}

// inspect asks all members of all replica sets once.
func (r *Router) inspect(ctx context.Context) *inspector {
	sets := r.all()
	found := make([]inspection, len(sets))
	var wg sync.WaitGroup
	// All replica sets are asked in parallel, so those that do not answer cost the time
	// limit only once.
	for i, s := range sets {
		wg.Go(func() { found[i] = inspect(ctx, s) })
	}
	wg.Wait()
	slices.SortFunc(found, func(a, b inspection) int { return cmp.Compare(a.Name, b.Name) })
	i := &inspector{
		bucketCount: int(r.count), owner: make([]string, r.count+1), readOnly: make([]bool, r.count+1), masterless: map[string]bool{},
		contested: map[string]string{},
		distance:  func(m Member) int { return r.opts.ZoneDistance(r.opts.Zone, m.Zone) },
		route: func(b int) string {
			if s := r.routes[b].Load(); s != nil {
				return s.name
			}
			return ""
		},
	}
	said := map[string]*v1.StorageInfoResponse{}
	for _, f := range found {
		said[f.Name] = f.said
	}
	// Which replica sets were removed is known only when all have replied, because it is the others
	// that report it.
	removed := RemovedSets(said)
	var unknown []inspection
	for _, f := range found {
		switch {
		case slices.Contains(removed, f.Name):
			i.removed(f)
		case i.leftNoTrace(f, found):
			unknown = append(unknown, f)
		default:
			i.set(f)
		}
	}
	// Only the buckets of the others can show that these have none.
	for _, f := range unknown {
		if i.allFound() {
			i.outsider(f)
		} else {
			i.set(f)
		}
	}
	slices.SortFunc(i.info.ReplicaSets, func(a, b ReplicaSetInfo) int { return cmp.Compare(a.Name, b.Name) })
	i.count()
	i.functions()
	return i
}

// inspection is what the members of a replica set report.
type inspection struct {
	ReplicaSetInfo
	whole     bool // its only member is in this process
	hadMaster bool
	said      *v1.StorageInfoResponse // the report of its master or, without one, of another member
	ranges    []*v1.BucketRange
}

// inspect asks all members of a replica set.
func inspect(ctx context.Context, s *replicaSet) inspection {
	members := *s.members.Load()
	out := inspection{ReplicaSetInfo: ReplicaSetInfo{Name: s.name, Members: make([]MemberInfo, len(members))}, whole: s.local != nil, hadMaster: s.hadMaster.Load()}
	infos := make([]*v1.StorageInfoResponse, len(members))
	ranges := make([][]*v1.BucketRange, len(members))
	start, took := time.Now(), make([]time.Duration, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		out.Members[i].Member = m.Member
		wg.Go(func() {
			infos[i], ranges[i], out.Members[i].Err = m.inspect(ctx)
			took[i] = time.Since(start)
		})
	}
	wg.Wait()
	// A member that does not answer is not in said, which is how RemainsOf recognises it.
	said := map[string]*v1.StorageInfoResponse{}
	for i, info := range infos {
		if info != nil {
			said[members[i].ID] = info
		}
	}
	out.Remains, out.Masterless = RemainsOf(said), s.masterless(time.Now())
	// One member speaks for the replica set: the master or, without one, the member that knows the
	// group best. During a change of master, two may claim to be it, and the one with the higher
	// term is right.
	best := -1
	for i, info := range infos {
		if info == nil {
			continue
		}
		out.Members[i].State = engine.State(info.GetEngineState())
		out.Members[i].Group = info.GetGroup()
		out.Members[i].Applied = info.GetApplied()
		out.Members[i].Incomplete = info.GetIncomplete()
		out.Members[i].Warning, out.Members[i].WarningCode, out.Members[i].Alerts = info.GetWarning(), warningCode(info), info.GetAlerts()
		out.Members[i].Functions = info.GetFunctions()
		out.Members[i].Uptime, out.Members[i].SyncTime = info.GetUptime().AsDuration(), info.GetSyncTime().AsDuration()
		for _, ago := range info.GetElected() {
			out.Members[i].Elected = append(out.Members[i].Elected, ago.AsDuration())
		}
		isMaster := out.Members[i].State == engine.Master
		switch {
		case best < 0,
			// Without a master, a member that has lost its data knows nothing about the group.
			out.Members[best].State != engine.Master && members[i].ID == out.Remains.Latest,
			isMaster && (out.Members[best].State != engine.Master || info.GetTerm() > infos[best].GetTerm()):
			best = i
		}
	}
	if best < 0 {
		return out
	}
	info := infos[best]
	out.said = info
	// Without a master, it is unknown which buckets are here: a replica may be behind.
	if out.Members[best].State == engine.Master {
		out.Master = members[best].ID
		out.ranges = ranges[best]
	}
	out.Status = engineStatus(info)
	out.ClusterID, out.Group = info.GetClusterId(), info.GetMembers()
	out.Forgotten = forgotten(out.Group, infos)
	out.Weight, out.Locked = info.GetWeight(), info.GetLocked()
	out.Moves, out.Known = info.GetMoves(), info.GetKnownReplicaSets()
	out.Gone = info.GetRemovedReplicaSets()
	out.SplitPhase = info.GetSplitPhase()
	out.Buckets = map[shard.State]int{}
	for state, n := range info.GetBuckets() {
		out.Buckets[shard.State(state)] = int(n)
	}
	if out.Master != "" {
		for i := range out.Members {
			// The members did not reply at the same instant, so a replica may even seem to be ahead
			// of its master.
			if m := &out.Members[i]; m.Err == nil && m.Applied < info.GetApplied() && out.Status.MembersHoldRows() {
				m.Lag = info.GetApplied() - m.Applied
				// A master that replies late must not make its replicas look slow.
				m.LagTime = max(behind(info.GetHistory(), m.Applied)-took[best], 0)
			}
		}
	}
	if !out.Status.KeepsStoppedMembers() && out.Status.Group != "" {
		out.followComings()
	}
	return out
}

// followComings accounts for members that come and go by themselves, sooner than the others notice.
func (s *ReplicaSetInfo) followComings() {
	s.Members = slices.DeleteFunc(s.Members, func(m MemberInfo) bool {
		switch listed := slices.ContainsFunc(s.Group, func(g *v1.StorageMember) bool { return g.GetId() == m.ID }); {
		case listed:
		case m.Err != nil && !errors.Is(m.Err, shard.InvalidConfig):
			s.Departed = append(s.Departed, m.ID)
			return true
		case m.Group == s.Status.Group:
			s.Group = append(slices.Clip(s.Group), &v1.StorageMember{Id: m.ID, Address: m.Address, Voter: true})
		}
		return false
	})
}

// forgotten returns the members of a group that hold what the others have forgotten. One that was filled anew has another
// identity. Every report counts, because a member that was away when it was told does not know.
func forgotten(group []*v1.StorageMember, said []*v1.StorageInfoResponse) (ids []string) {
	for _, g := range group {
		if slices.ContainsFunc(said, func(info *v1.StorageInfoResponse) bool {
			return slices.ContainsFunc(info.GetMembers(), func(m *v1.StorageMember) bool {
				return m.GetHoldsForgotten() && m.GetIdentity() == g.GetIdentity()
			})
		}) {
			ids = append(ids, g.GetId())
		}
	}
	return ids
}

// WhatForgotten describes what to do about a member that holds what the others have forgotten.
func WhatForgotten(id string) string {
	return "keep the data directory of node " + id + ", and decide before you remove the member or start it with an empty directory, because the tasks would be LOST: " +
		"see \"Data that nobody may use\" in docs/recovery.md"
}

// info asks a member for its condition.
func (m *member) info(ctx context.Context) (info *v1.StorageInfoResponse, err error) {
	err = m.conn.admin(ctx, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
		info, err = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
		return err
	})
	return info, err
}

// inspect asks one member.
func (m *member) inspect(ctx context.Context) (info *v1.StorageInfoResponse, ranges []*v1.BucketRange, err error) {
	if info, err = m.info(ctx); err != nil {
		return nil, nil, err
	}
	// Only the master's buckets count. A replica may still show one that has moved.
	if engine.State(info.GetEngineState()) == engine.Master {
		resp, err := m.conn.discover(ctx)
		if err != nil {
			return nil, nil, err
		}
		ranges = resp.GetRanges()
	}
	return info, ranges, nil
}

func engineStatus(info *v1.StorageInfoResponse) engine.Status {
	st := engine.Status{
		State: engine.State(info.GetEngineState()), Warning: info.GetWarning(), WarningCode: warningCode(info), Group: info.GetGroup(), Kind: engine.Kind{Shared: info.GetShared()},
		Applied: info.GetApplied(), Logged: info.GetLogged(), InFlight: int(info.GetInFlight()), InFlightBytes: info.GetInFlightBytes(),
		SnapshotAt: info.GetSnapshotAt(), LogBytes: info.GetLogBytes(), StateBytes: info.GetStateBytes(),
	}
	if t := info.GetEngineError(); t != "" {
		st.Err = &shard.Error{Code: shard.StoreFailed, ReplicaSet: info.GetReplicaSet(), Reason: t}
	}
	return st
}

// warningCode returns the code of a member's warning. As a fallback for members of releases that
// send only the text, it recognises their texts.
func warningCode(info *v1.StorageInfoResponse) shard.Code {
	switch text := info.GetWarning(); {
	case info.GetWarningCode() != 0 || text == "":
		return shard.Code(info.GetWarningCode())
	case text == engine.WarningNoGroup, text == engine.WarningCatchingUp:
		return shard.LowRedundancy
	case strings.HasPrefix(text, engine.WarningLowSpace):
		return shard.DiskFull
	}
	return shard.StoreFailed
}
