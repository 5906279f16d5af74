package raftengine

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// calm is a time without trouble: some identities run, at most one of each name, and all others
// are gone. Only logs count then, because terms grow at will.
type calm struct {
	runs idents
	log  [most]logID
}

// healed is what came of a calm time.
type healed struct {
	names   uint8
	problem string
}

// heals checks that a calm time mends the group, whoever runs, as long as they are a majority of
// the members it has and of those it may be about to have.
func (x *modelExplorer) heals(g *group) error {
	var committed logID
	for term := range g.committed {
		if log := g.committed[term]; x.size[log] > x.size[committed] {
			committed = log
		}
	}
	var kept uint8
	for name := range x.names {
		kept |= 1 << name &^ g.removed
	}
	return x.whoRuns(g, 0, 0, func(runs idents) error {
		if !x.members(committed).majority(runs) {
			return nil
		}
		c := calm{runs: runs}
		enough := true
		runs.each(func(i ident) {
			c.log[i] = g.m[i].log
			if !x.begins(committed, x.changedAt(c.log[i])) {
				enough = enough && x.members(c.log[i]).majority(runs)
			}
		})
		if !enough {
			return nil
		}
		h, known := x.calms[c]
		if !known {
			h = x.mend(c)
			x.calms[c] = h
		}
		if h.problem == "" && kept&^h.names != 0 {
			h.problem = "the group has a member less"
		}
		if h.problem != "" {
			return fmt.Errorf("a calm time in which %s run does not heal the group: %s; they have%s", runs.names(x.all), h.problem, x.logsOf(c))
		}
		return nil
	})
}

func (x *modelExplorer) logsOf(c calm) (s string) {
	c.runs.each(func(i ident) { s += fmt.Sprintf(" %s:%s", identity(i, x.all), x.String(c.log[i])) })
	return s
}

// whoRuns calls visit with every choice of at most one identity of each name.
func (x *modelExplorer) whoRuns(g *group, name int, runs idents, visit func(idents) error) error {
	if name == x.all {
		return visit(runs)
	}
	if err := x.whoRuns(g, name+1, runs, visit); err != nil {
		return err
	}
	for i := ident(name); i < most && g.born.has(i); i += ident(x.all) {
		if err := x.whoRuns(g, name+1, runs|1<<i, visit); err != nil {
			return err
		}
	}
	return nil
}

// mend has the members elect a master, which changes the members until nothing is due.
func (x *modelExplorer) mend(c calm) (h healed) {
	master, found := ident(0), false
	c.runs.each(func(i ident) {
		if found || !x.members(c.log[i]).voters.has(i) {
			return
		}
		votes := idents(1) << i
		(x.members(c.log[i]).voters & c.runs &^ votes).each(func(by ident) {
			if x.grants(&member{log: c.log[by]}, i, &member{log: c.log[i], term: 1}, x.knownOnly) {
				votes |= 1 << by
			}
		})
		if x.members(c.log[i]).majority(votes) {
			master, found = i, true
		}
	})
	if !found {
		return healed{problem: "nobody can become the master"}
	}
	now := x.members(c.log[master])
	for range 20 {
		if !now.majority(c.runs) {
			return healed{problem: "the master has no majority any more"}
		}
		var servers []observed
		for _, s := range now.servers(x.all) {
			o, i := observed{Server: s}, identOf(string(s.ID), x.all)
			o.CaughtUp = c.runs.has(i) // what is logged reaches them at once
			c.runs.each(func(other ident) {
				// A member does not answer to its own name.
				if other != i && x.name(other) == x.name(i) && other != master {
					o.Answers = identity(other, x.all)
				}
			})
			servers = append(servers, o)
		}
		d := x.change(now, master, servers)
		if !d.due {
			break
		}
		if !d.members.majority(c.runs & now.all()) {
			return healed{problem: "the master waits for a member that has nothing yet"}
		}
		now = d.members
	}
	now.all().each(func(i ident) {
		h.names |= 1 << x.name(i)
		c.runs.each(func(other ident) {
			if other != i && x.name(other) == x.name(i) {
				h.problem = fmt.Sprintf("%s stays a member, and its successor runs", identity(i, x.all))
			}
		})
		if c.runs.has(i) && now.voters.has(i) == now.mute.has(i) {
			h.problem = fmt.Sprintf("%s does not get the vote that it is to have, or keeps one", identity(i, x.all))
		}
	})
	return h
}

// change is the change that the master makes when that is what it knows.
func (x *modelExplorer) change(now members, self ident, servers []observed) (d due) {
	a, ok := x.nextChange(raft.ServerID(identity(self, x.all)), servers)
	if !ok {
		return due{}
	}
	d.members, d.due = now.changed(a.do, identOf(string(a.id), x.all), a.address != "" && !raftrpc.WantsVote(raft.Server{Address: a.address}))
	return d
}
