package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/placement"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

const (
	// successionTime is how long a lost master keeps its partitions while it has no successor. Nobody could write their rows
	// anyway, and they would move twice. It is also how long a deposed master is watched for silence.
	successionTime = 10 * time.Second
	// successionCheck is how often the masters are looked at during that time.
	successionCheck = 100 * time.Millisecond
	// never stands for a wait that only news can end.
	never = 24 * time.Hour
)

// assignment says which node owns what percentage of the partitions in a replica set. The ring places the rest.
type assignment struct {
	node    string
	percent uint32
}

// A succession is a change of master that the new one has not confirmed.
type succession struct{ from, to string }

// assignments says which partitions belong to masters. It never changes. The zero value leaves all of them to the ring.
//
// Nodes compute it independently, and may disagree for a moment. That is safe, because the store fences all owners but the newest.
type assignments struct {
	bySet map[string]assignment // only those that a master holds
	// list has the assignments of all replica sets, and ofBucket the index into it, or -1.
	list     []assignment
	ofBucket []int32
	// vacant has the replica sets whose assignment is kept for a lost master, and deposed the nodes that have lost an assignment, with the
	// times at which that happened.
	vacant, deposed map[string]time.Time
	// successions lists the owners that are said to be masters no longer.
	successions []succession
	// silent lists the deposed nodes that do not answer. Calls must not wait for them.
	silent []string
	// validFor is how long all this holds without news.
	validFor time.Duration
}

// owner returns the master that owns a partition, or "" if the ring decides.
func (s *assignments) owner(id routing.Partition) string {
	// The history of trends has no rows, and its owner finds other nodes through the siblings of its partition.
	if len(s.bySet) == 0 || id.Sibling(0) == trend.Home {
		return ""
	}
	hash := id.Hash()
	if at := s.of(shard.BucketOf(hash, uint32(len(s.ofBucket)-1))); placement.FollowsMaster(hash, at.percent) {
		return at.node
	}
	return ""
}

// successorFor returns the node that is said to have replaced the master that owns a partition.
func (s *assignments) successorFor(id routing.Partition) (name string, ok bool) {
	for _, change := range s.successions {
		if change.from == s.owner(id) {
			return change.to, true
		}
	}
	return "", false
}

func (s *assignments) of(b shard.BucketID) assignment {
	if int(b) >= len(s.ofBucket) || s.ofBucket[b] < 0 {
		return assignment{}
	}
	return s.list[s.ofBucket[b]]
}

// next returns the assignments that follow from the result of router.Masters and the names of the active matching nodes.
// now measures how long something lasts, and wall is the time for timetables.
func (s *assignments) next(sets []router.Mastership, ofBucket []int32, active []string, now, wall time.Time) assignments {
	n := assignments{
		bySet: map[string]assignment{}, list: make([]assignment, len(sets)), ofBucket: ofBucket,
		vacant: map[string]time.Time{}, deposed: map[string]time.Time{}, validFor: never,
	}
	maps.Copy(n.deposed, s.deposed)
	maps.DeleteFunc(n.deposed, func(_ string, at time.Time) bool { return now.Sub(at) >= successionTime })
	for i, set := range sets {
		was := s.bySet[set.ReplicaSet].node
		owns := slices.Contains(active, set.Master)
		if was != "" && was != set.Master {
			n.deposed[was] = now
		} else if was != "" && !owns && !set.Serving {
			since, ok := s.vacant[set.ReplicaSet]
			if !ok {
				since = now
			}
			if owns = now.Sub(since) < successionTime; owns {
				n.vacant[set.ReplicaSet] = since
			}
		}
		if percent := placement.MasterPercent(set.Placement, wall); owns && percent > 0 {
			n.list[i] = assignment{set.Master, percent}
			n.bySet[set.ReplicaSet] = n.list[i]
			if set.Successor != "" {
				n.successions = append(n.successions, succession{set.Master, set.Successor})
			}
		}
		for _, name := range set.Quiet {
			if _, ok := n.deposed[name]; ok && name != set.Master {
				n.silent = append(n.silent, name)
			}
		}
		if placement.Switching(set.Placement, wall) {
			n.validFor = wall.Truncate(placement.SwitchStep).Add(placement.SwitchStep).Sub(wall)
		}
	}
	if len(n.vacant)+len(n.deposed) > 0 {
		n.validFor = min(n.validFor, successionCheck)
	}
	return n
}

// shift is how assignments differ from earlier ones.
type shift uint8

const (
	unmoved shift = iota
	// movedElsewhere: buckets have moved between other masters.
	movedElsewhere
	// movedHere: buckets have moved, and may have brought or taken partitions of this node.
	movedHere
	// reassigned: a replica set has another owner, or a switch has taken a step.
	reassigned
)

// since compares the assignments with earlier ones, from the point of view of a node.
func (s *assignments) since(old *assignments, self string) (found shift) {
	if !maps.Equal(s.bySet, old.bySet) {
		return reassigned
	}
	foreign := func(at assignment) bool { return at.node != self && at.percent == 100 }
	for b := range shard.BucketID(len(s.ofBucket)) {
		if was, is := old.of(b), s.of(b); was != is {
			if !foreign(was) || !foreign(is) {
				return movedHere
			}
			found = movedElsewhere
		}
	}
	return found
}
