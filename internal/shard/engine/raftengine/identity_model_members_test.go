package raftengine

import (
	"github.com/hashicorp/raft"
)

// view is what a master may know when it looks after one member.
type view struct {
	members  members
	self, of ident
	answers  uint8 // 1 + identity, 0 for none
	caughtUp bool
}

type due struct {
	members members
	due     bool
}

// due is the change that the master makes when it knows no more than that.
func (x *modelExplorer) due(v view) due {
	d, known := x.changes[v]
	if known {
		return d
	}
	var servers []observed
	for _, s := range v.members.servers(x.all) {
		o := observed{Server: s}
		if identOf(string(s.ID), x.all) != v.of {
			servers = append(servers, o)
			continue
		}
		o.CaughtUp = v.caughtUp
		if v.answers != 0 {
			o.Answers = identity(v.answers-1, x.all)
		}
		servers = append([]observed{o}, servers...)
	}
	d = x.change(v.members, v.self, servers)
	if x.swaps && v.answers != 0 {
		d.members, d.due = v.members.changed(raft.AddVoter, v.answers-1, false)
		d.members, _ = d.members.changed(raft.RemoveServer, v.of, false)
	}
	x.changes[v] = d
	return d
}

// changesMembers: a master makes a change that nextChange wants, or a person. What the master knows
// may be as old as can be: any identity of a name may once have answered.
func (x *modelExplorer) changesMembers(g *group, i ident, try trying) {
	m := &g.m[i]
	latest := false
	for term := uint8(1); term <= m.term; term++ {
		latest = latest || x.begins(g.committed[term], x.changedAt(m.log))
	}
	if !x.mayChange(latest, g.committed[m.term] != 0) {
		return
	}
	now := x.members(m.log)
	change := func(d due, by happening, spend, removes uint8) {
		if !d.due || d.members == now {
			return
		}
		by.members = d.members
		try(by, func(g *group) {
			if spend != 0 {
				g.spent.orders++
				g.removed |= removes
			}
			x.appends(g, i, configuration, d.members)
		})
	}
	now.all().each(func(s ident) {
		if s == i {
			return
		}
		v := view{members: now, self: i, of: s}
		change(x.due(v), happening{what: "$a changes $b", a: i, b: s}, 0, 0)
		if m.has(s) >= x.size[x.firstOf(m.log)] {
			v.caughtUp = true
			change(x.due(v), happening{what: "$a changes $b, which has caught up", a: i, b: s}, 0, 0)
			v.caughtUp = false
		}
		g.born.each(func(other ident) {
			if other != s && x.name(other) == x.name(s) && x.name(s) != x.name(i) {
				v.answers = 1 + other
				change(x.due(v), happening{what: "$a changes $b, for which another identity answered", a: i, b: s}, 0, 0)
			}
		})
	})
	if g.spent.orders >= x.orders {
		return
	}
	g.born.each(func(s ident) {
		var d due
		if s == i && !x.removesItself {
			return
		}
		if now.all().has(s) {
			d.members, d.due = now.changed(raft.RemoveServer, s, false)
			change(d, happening{what: "a person has $a remove $b", a: i, b: s}, 1, 1<<x.name(s))
			return
		}
		known := false
		now.all().each(func(other ident) { known = known || x.name(other) == x.name(s) })
		if !known {
			d.members, d.due = now.changed(raft.AddNonvoter, s, false)
			change(d, happening{what: "a person has $a add $b", a: i, b: s}, 1, 0)
		}
	})
}

// firstOf returns a log up to the first entry of its last term.
func (l *logs) firstOf(id logID) logID {
	for l.entries[l.entries[id].before].term == l.entries[id].term {
		id = l.entries[id].before
	}
	return id
}
