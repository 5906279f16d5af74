package raftengine

import (
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// brokenRule is a rule that is switched off, or an accident that no rule helps against.
type brokenRule struct {
	name, want string // want: what the exploration says
	in         modelBounds
	mend       func(*modelRules)
}

func (b brokenRule) run(t *testing.T) {
	t.Run(b.name, func(t *testing.T) {
		t.Parallel()
		r := trueModelRules()
		b.mend(&r)
		b.in.states = 1 << 21
		x := newModelExplorer(r, b.in)
		story := x.run()
		if end := story[strings.LastIndex(story, "⇒")+1:]; story == "" || !strings.Contains(end, b.want) {
			t.Errorf("not caught as %q in %d states:\n%s", b.want, len(x.parents), story)
		}
		t.Logf("caught after %d states:\n%s", len(x.parents), story)
	})
}

func TestMembers_everyBrokenRuleIsCaught(t *testing.T) {
	lost := modelBounds{names: 3, terms: 2, length: 3, writes: 1, wipes: 1}
	replaced := modelBounds{names: 3, terms: 1, length: 4, wipes: 1, sample: 1}
	for _, b := range []brokenRule{
		// What would lose what was committed.
		{"a message is accepted whatever identity it names", "lacks what", lost, func(r *modelRules) {
			r.isFor = func(to, identity string) bool { return raftrpc.NameOf(to) == raftrpc.NameOf(identity) }
		}},
		{"an empty member keeps its identity", "lacks what", lost, func(r *modelRules) { r.keepsIdentity = true }},
		{"a successor takes a vote over in one change", "lacks what", lost, func(r *modelRules) { r.swaps = true }},
		{"a vote is forgotten on restart", "has two masters", modelBounds{names: 3, terms: 2, length: 2, restarts: 1}, func(r *modelRules) {
			r.restarted = func(m member) member { m.vote = 0; return m }
		}},
		{"a change comes before the previous one is committed", "lacks what", modelBounds{names: 3, terms: 2, length: 3, orders: 2}, func(r *modelRules) {
			r.mayChange = func(_, own bool) bool { return own }
		}},
		{"a change comes before an entry of the own term is committed", "lacks what", modelBounds{names: 4, terms: 3, length: 4, orders: 2}, func(r *modelRules) {
			r.mayChange = func(latest, _ bool) bool { return latest }
		}},

		// What would keep a group from electing a master although nobody made a mistake.
		{"a vote is refused for entries that were never committed", "refuses its vote", modelBounds{names: 3, terms: 3, length: 3, writes: 1}, func(r *modelRules) {
			r.lacks = func(candidate, known raftrpc.Written, logged uint8) bool {
				known.Applied = uint64(logged)
				_, lacks := candidate.Lacks(known, true)
				return lacks
			}
		}},

		// What would leave a group without a master, or with a member less, although a majority runs.
		{"a voter asks its own log whether the candidate has a vote", "nobody can become the master", replaced, func(r *modelRules) { r.knownOnly = true }},
		{"a permission to discard outlives a restart", "although they are needed", modelBounds{names: 3, terms: 1, length: 2, wipes: 1, damages: 1}, func(r *modelRules) {
			r.mayQuarantine = func(bool, bool) bool { return true }
		}},
		{"the master removes itself", "nobody can become the master", modelBounds{names: 2, terms: 1, length: 2, orders: 1, sample: 1}, func(r *modelRules) {
			r.removesItself = true
		}},
		{"a successor has a vote before it has caught up", "has nothing yet", replaced, changing(func(a memberChange, _ raft.ServerID, _ []observed) (memberChange, bool) {
			if a.do == raft.AddNonvoter {
				a.do = raft.AddVoter
			}
			return a, true
		})},
		{"a successor has a vote before its predecessor is gone", "nobody can become the master", modelBounds{names: 3, terms: 2, length: 4, wipes: 1, sample: 1}, changing(func(a memberChange, _ raft.ServerID, servers []observed) (memberChange, bool) {
			for _, s := range servers {
				if s.CaughtUp && s.Suffrage != raft.Voter {
					return memberChange{do: raft.AddVoter, id: s.ID, address: s.Address}, true
				}
			}
			return a, a != memberChange{}
		})},
		{"a predecessor goes before its successor is there", "a member less", replaced, changing(func(a memberChange, _ raft.ServerID, servers []observed) (memberChange, bool) {
			for _, s := range servers {
				if a.do == raft.AddNonvoter && s.Answers == string(a.id) {
					return memberChange{do: raft.RemoveServer, id: s.ID}, true
				}
			}
			return a, a != memberChange{}
		})},
		{"a master that was taken for lost keeps its successor", "its successor runs", replaced, changing(func(a memberChange, self raft.ServerID, _ []observed) (memberChange, bool) {
			return a, a != memberChange{} && raftrpc.NameOf(string(a.id)) != raftrpc.NameOf(string(self))
		})},
	} {
		b.run(t)
	}
}

// changing breaks what nextChange says.
func changing(change func(memberChange, raft.ServerID, []observed) (memberChange, bool)) func(*modelRules) {
	return func(r *modelRules) {
		r.nextChange = func(self raft.ServerID, servers []observed) (memberChange, bool) {
			a, due := nextChange(self, servers)
			b, still := change(a, self, servers)
			return b, still && (due || b != a)
		}
	}
}

// TestMembers_oldCopies: with a member that was started from an old copy, a master may lack what was committed. But it
// is still in somebody's directory, because whoever knows of it stops.
func TestMembers_oldCopies(t *testing.T) {
	r := trueModelRules()
	r.oldCopies = true
	x := newModelExplorer(r, modelBounds{names: 3, terms: 3, length: 4, writes: 1, wipes: 1, states: 1 << 21})
	if story := x.run(); story != "" {
		t.Error(story)
	}
	t.Logf("%d states", len(x.parents))
}

// TestMembers_holes shows what the members cannot cope with.
func TestMembers_holes(t *testing.T) {
	for _, b := range []brokenRule{
		// No protocol can tell such a member from a healthy one; docs/recovery.md warns of it. The member that has
		// what the others forget does not stop if it has not heard yet that it was committed, which it does
		// within moments.
		{"an old copy of a voter's data is put back before the others know what was committed", "nobody has stopped", modelBounds{names: 3, terms: 2, length: 3, writes: 1, wipes: 1}, func(r *modelRules) {
			r.oldCopies, r.mayReplace = true, func(uint64, uint64) bool { return true }
		}},
		// A member that was removed does not stand for election, nor vote for those whose log is
		// older. It is over when the master is back, or another one of those that know.
		{"only the master and the member that was removed know of it, and the master is gone", "nobody can become the master",
			modelBounds{names: 4, terms: 1, length: 2, orders: 1, sample: 1}, func(*modelRules) {}},
	} {
		b.run(t)
	}
}
