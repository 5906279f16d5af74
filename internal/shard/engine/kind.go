package engine

import "fmt"

// Kind says where an engine keeps the rows of a group. Callers ask it what follows from that, and do not compare it.
type Kind struct {
	// Shared is set if the rows are kept outside the members. It is exported only to go on the wire.
	Shared bool
}

// MembersHoldRows reports whether each member has its own copy of the rows, which can be read, lag, differ or be copied.
// Otherwise only the master has views, and the others know just bucket 0.
func (k Kind) MembersHoldRows() bool { return !k.Shared }

// KeepsStoppedMembers reports whether a member stays one until it is removed. Otherwise members come and go as they start and
// stop.
func (k Kind) KeepsStoppedMembers() bool { return !k.Shared }

// Votes reports whether the members elect their master, which rules out a second one.
func (k Kind) Votes() bool { return !k.Shared }

// Quorum returns how many of the voters must run for the group to have a master.
func (k Kind) Quorum(voters int) int {
	if !k.Votes() {
		return 1
	}
	return voters/2 + 1
}

// WhatElects says what the group needs in order to have a master.
func (k Kind) WhatElects() string {
	if k.Shared {
		return "one of its members must be able to write to its database"
	}
	return "more than half of its members must be running and connected"
}

// WhyOutside explains why a running node is no member, and what helps. The text continues "it is running but".
func (k Kind) WhyOutside(set, node string) string {
	if k.Shared {
		return "does not use the replica set's database; give all its nodes the same postgres.url and postgres.schema"
	}
	return fmt.Sprintf("is not a member, because it was not added yet or was removed; add it with: switchyard shard add-member %s %s; or stop it", set, node)
}

// HowToSwitch says how a node with this data directory is prepared for another group.
func (k Kind) HowToSwitch(dir string) string {
	if k.Shared {
		return "give it that set's postgres.url and postgres.schema"
	}
	return "move " + dir + " away"
}

// OneCopy reports whether the rows that this member uses are the only ones of its group.
func (s Status) OneCopy() bool { return !s.MembersHoldRows() || s.Claim().Alone }

// DataID returns a random ID that stays with the rows of a single node.
func (s Status) DataID() string {
	if s.MembersHoldRows() {
		return s.Member
	}
	return Origin(s.Group)
}
