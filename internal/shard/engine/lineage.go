package engine

import (
	"cmp"
	"strconv"
	"strings"
)

// An operator who recovers a replica set from one member declares that the others are lost. If they are
// not, there are two groups with the same buckets, and Raft knows nothing that could choose between them.
// This file has the rules that do. The group that yields stops and keeps its data.

// RecoveredGroup returns the id of a group that is recovered from a member of the group former. The id is
// "origin/generation/unique", so members that are added later learn its descent along with it.
func RecoveredGroup(former, unique string) string { return LaterGroup(former, 0, unique) }

// LaterGroup is RecoveredGroup with a generation of at least least.
func LaterGroup(former string, least int, unique string) string {
	origin, generation := descent(former)
	return cmp.Or(origin, unique) + "/" + strconv.Itoa(max(generation+1, least)) + "/" + unique
}

// descent returns the group that was bootstrapped, and the Generation.
func descent(group string) (origin string, generation int) {
	origin, rest, _ := strings.Cut(group, "/")
	number, _, _ := strings.Cut(rest, "/")
	generation, _ = strconv.Atoi(number) // a group that was never recovered has none
	return origin, generation
}

// Origin returns the group that was bootstrapped, from which a group descends.
func Origin(group string) string {
	origin, _ := descent(group)
	return origin
}

// Generation returns a number that is 0 for a group that was bootstrapped, and rises with each recovery.
func Generation(group string) int {
	_, generation := descent(group)
	return generation
}

// Rivals reports whether a and b are different groups that descend from the same one.
func Rivals(a, b string) bool {
	originA, _ := descent(a)
	originB, _ := descent(b)
	return a != b && originA == originB
}

// Claim is what a member says about its group.
type Claim struct {
	// Group is the id of the group, empty for a member without data.
	Group string
	// Serving is set if the group has a master, or needs nobody to elect one.
	Serving bool
	// Alone is set if the group has one member.
	Alone bool
}

// Claim returns the claim of the member whose status this is.
func (s Status) Claim() Claim {
	alone := len(s.Members) == 1 && s.Members[0].ID == s.Member
	return Claim{Group: s.Group, Serving: (s.State == Master || s.State == Replica) && (alone || s.Master != ""), Alone: alone}
}

// YieldsTo reports whether the group of c has to stop because of the group of other. Of two rivals that
// both serve, exactly one does.
func (c Claim) YieldsTo(other Claim) bool {
	switch {
	case !other.Serving || !Rivals(c.Group, other.Group):
		return false
	case !c.Serving:
		// Clients are using the other group, so it has what was acknowledged most recently. But a
		// completed recovery is final: its group goes on to elect a master, and then the former one yields.
		return c.Alone || Generation(c.Group) <= Generation(other.Group)
	case c.Alone != other.Alone:
		// Either the majority was not lost after all, or the operator has completed the recovery.
		return c.Alone
	}
	return cmp.Or(cmp.Compare(Generation(c.Group), Generation(other.Group)), cmp.Compare(c.Group, other.Group)) < 0
}
