package placement

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The names of the ways in which a cluster chooses the owners of partitions.
const (
	// ByMaster gives a partition to the master of the replica set that has its bucket, if that is an active matching node.
	ByMaster = "master"
	// ByRing leaves all partitions to the hash ring.
	ByRing = "ring"
)

// SwitchStep is the time between two steps of a gradual switch. Steps fall on its multiples, so that nodes take them together.
const SwitchStep = time.Second

// MasterPercent returns the percentage of partitions that follow their masters at a time. A nil rule stands for the ring.
func MasterPercent(rule *v1.PlacementRule, now time.Time) uint32 {
	from := float64(rule.GetFromPercent())
	to := 0.0
	if rule.GetMaster() {
		to = 100
	}
	if !Switching(rule, now) {
		return uint32(to)
	}
	start := rule.GetStart().AsTime()
	done := float64(max(now.Truncate(SwitchStep).Sub(start), 0)) / float64(max(rule.GetEnd().AsTime().Sub(start), 1))
	return uint32(from + (to-from)*done)
}

// Switching reports whether a gradual switch has steps left.
func Switching(rule *v1.PlacementRule, now time.Time) bool {
	return rule.GetEnd() != nil && now.Before(rule.GetEnd().AsTime())
}

// FollowsMaster reports whether the partition with a hash is among a percentage of all.
func FollowsMaster(hash, percent uint32) bool { return hash%100 < percent }

// Switch returns the rule that follows another. It starts where that one has got to, so a switch can be turned around
// without moving many partitions at once.
func Switch(old *v1.PlacementRule, master bool, now time.Time, over time.Duration) *v1.PlacementRule {
	// The time makes the version higher than that of a rule which this node has not heard of.
	rule := &v1.PlacementRule{Version: max(old.GetVersion()+1, uint64(now.UnixMicro())), Master: master}
	if from := MasterPercent(old, now); over > 0 && from != MasterPercent(rule, now) {
		start := now.Truncate(SwitchStep)
		rule.FromPercent = from
		rule.Start = timestamppb.New(start)
		rule.End = timestamppb.New(start.Add(over + SwitchStep - 1).Truncate(SwitchStep))
	}
	return rule
}
