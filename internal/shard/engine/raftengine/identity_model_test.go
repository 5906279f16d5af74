package raftengine

import (
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// The exploration goes through every order of events, within bounds, of a group whose members lose
// their data and come back under new identities. The rules that are the engine's own are called
// as they are: nextChange, mayReplace, raftrpc.IsFor and raftrpc.Written.Lacks. All else is Raft.
//
// What is covered: Nothing has to happen, and what was sent may arrive at any time, so a member may
// stand still for as long as it likes and go on with what it knew, also as a master. An identity
// goes on to exist when its successor appears, so a directory that is put back as it was when it was
// replaced is covered, and so are two nodes of one name. What a master knows when it changes the
// members may be as old as can be. A restart loses only what a member may also never use.
//
// A directory that is put back from an older copy while its identity has a vote is another matter, since no protocol
// can tell it from a healthy one: TestMembers_oldCopies shows what still holds then, and TestMembers_holes what does
// not. Of damage there is that to the rows, in identity_damage_test.go. Snapshots are not there, nor does a replica get
// part of what it lacks unless the bounds say so.

// modelRules are what decides; a test breaks one of them to see it caught.
type modelRules struct {
	isFor      func(to, identity string) bool
	nextChange func(self raft.ServerID, servers []observed) (memberChange, bool)
	// mayChange: the latest change of the members is committed, and so is an entry of this term.
	mayChange func(latest, own bool) bool
	// restarted is what a directory holds when its process starts again.
	restarted func(member) member
	// keepsIdentity: an emptied directory gets its identity back.
	keepsIdentity bool
	// swaps: a successor takes the place and the vote of the former identity in one change.
	swaps bool
	// knownOnly: a member votes only for those that have a vote as far as it knows, which is how
	// hashicorp/raft does it when it is told who asks.
	knownOnly bool
	// removesItself: a person may have the master remove itself.
	removesItself bool
	// mayReplace: a member gives up its log from an entry on, although it knows so many to be committed.
	mayReplace func(from, committed uint64) bool
	// lacks: a candidate lacks entries that a voter, which has logged so many, knows to be committed.
	lacks func(candidate, known raftrpc.Written, logged uint8) bool
	// mayQuarantine: a start gives up the log and the vote of a member that has stopped to be rebuilt.
	mayQuarantine func(spared, begun bool) bool
	// oldCopies: a directory may be put back as it was at the start. A master may then lack what was committed, but it
	// must not be gone from all directories.
	oldCopies bool
}

func trueModelRules() modelRules {
	return modelRules{
		isFor: raftrpc.IsFor, nextChange: nextChange, mayReplace: mayReplace, mayQuarantine: mayQuarantine,
		mayChange: func(latest, own bool) bool { return latest && own },
		lacks: func(candidate, known raftrpc.Written, _ uint8) bool {
			_, lacks := candidate.Lacks(known, true)
			return lacks
		},
		restarted: func(m member) member { return m },
	}
}

// modelBounds limit an exploration.
type modelBounds struct {
	names, spares int // those with a vote at the start, and those without a group
	terms, length uint8
	writes        uint8
	wipes         uint8 // directories that are emptied
	orders        uint8 // members that are added or removed by a person
	restarts      uint8
	damages       uint8 // members whose rows are damaged
	partial       bool  // a replica may get any part of what it lacks
	states        int   // fail above
	sample        int   // a calm time is tried after every so many steps; 0: never
}

// group is one state of all there is.
type group struct {
	m [most]member
	// By term: who became the master, all that it logged, and what it committed. What a master
	// logged stays deliverable forever.
	master          [mostTerms + 1]uint8 // 1 + identity
	sent, committed [mostTerms + 1]logID
	born            idents
	// Members whose rows are damaged, and those of them that have stopped because they could be spared.
	damaged, leaving idents
	removed          uint8 // names that a person removed at some time
	spent            struct{ writes, wipes, orders, restarts uint8 }
}

// happening is one step, kept in a form that is cheap to make.
type happening struct {
	what    string
	a, b    ident
	n       uint8
	members members
}

func (h happening) String(names int) string {
	s := strings.NewReplacer("$a", identity(h.a, names), "$b", identity(h.b, names), "$n", fmt.Sprint(h.n)).Replace(h.what)
	if h.members != (members{}) {
		s += fmt.Sprintf(": votes %s, others %s", h.members.voters.names(names), h.members.others.names(names))
	}
	return s
}

func (s idents) names(names int) string {
	var out []string
	s.each(func(i ident) { out = append(out, identity(i, names)) })
	return "{" + strings.Join(out, " ") + "}"
}

type modelExplorer struct {
	modelRules
	modelBounds
	*logs
	all     int // how many names there are
	accepts [most]idents
	changes map[view]due
	calms   map[calm]healed
	refuses map[vote]bool

	seed    maphash.Seed
	parents map[uint64]uint64
	steps   int
	problem error
}

func newModelExplorer(r modelRules, b modelBounds) *modelExplorer {
	x := &modelExplorer{
		modelRules: r, modelBounds: b, logs: newLogs(), all: b.names + b.spares, changes: make(map[view]due), calms: make(map[calm]healed), refuses: make(map[vote]bool),
		seed: maphash.MakeSeed(), parents: make(map[uint64]uint64),
	}
	for to := range ident(most) {
		for i := range ident(most) {
			if x.name(i) == x.name(to) && r.isFor(identity(to, x.all), identity(i, x.all)) {
				x.accepts[to] |= 1 << i
			}
		}
	}
	return x
}

func (x *modelExplorer) name(i ident) int { return int(i) % x.all }

func (x *modelExplorer) fault(format string, args ...any) {
	if x.problem == nil {
		x.problem = fmt.Errorf(format, args...)
	}
}

// start is a group whose first member is the master of term 1, and all have its one entry.
func (x *modelExplorer) start() group {
	var g group
	all := idents(1)<<x.names - 1
	log := x.add(logEntry{term: 1, kind: configuration, members: members{voters: all}})
	for i := range ident(x.names) {
		g.m[i] = member{log: log, term: 1, vote: 1}
		g.m[0].matches(i, 1)
	}
	g.m[0].leads, g.m[0].votes = true, all
	g.master[1], g.sent[1], g.committed[1] = 1, log, log
	g.born = idents(1)<<x.all - 1
	return g
}

// next calls visit with every state that can follow g.
func (x *modelExplorer) next(g *group, visit func(*group, happening)) {
	try := func(h happening, change func(*group)) {
		next := *g
		x.problem = nil
		change(&next)
		if x.oldCopies {
			x.isSomewhere(&next)
		}
		visit(&next, h)
	}
	g.born.each(func(i ident) {
		m := &g.m[i]
		x.campaigns(g, i, try)
		if m.votes != 0 && !m.leads {
			x.asksForVotes(g, i, try)
			// With an old copy there may be a second master of a term, whose entries look like those of the first
			// one here. The engine tells them apart by raftrpc.Stretch.
			if x.members(m.log).majority(m.votes) && !(x.oldCopies && g.sent[m.term] != 0) {
				try(happening{what: "$a becomes the master of term $n", a: i, n: m.term}, func(g *group) { x.wins(g, i) })
			}
		}
		if m.leads && x.size[m.log] < x.length {
			if g.spent.writes < x.writes {
				try(happening{what: "$a logs a value", a: i}, func(g *group) {
					g.spent.writes++
					x.appends(g, i, value, x.members(m.log))
				})
			}
			x.changesMembers(g, i, try)
		}
		if r := x.restarted(*m); r != *m && g.spent.restarts < x.restarts {
			try(happening{what: "$a starts again", a: i}, func(g *group) {
				g.spent.restarts++
				r.enter(r.term)
				g.m[i] = r
			})
		}
	})
	for term := uint8(1); term <= x.terms; term++ {
		if g.sent[term] != 0 {
			x.sends(g, term, try)
		}
	}
	x.accidents(g, try)
	x.damage(g, try)
}

type trying = func(happening, func(*group))

// campaigns: a member stands for election in any term after its own. That it may skip terms
// stands for everything by which it may have heard of them.
func (x *modelExplorer) campaigns(g *group, i ident, try trying) {
	m := &g.m[i]
	if !x.members(m.log).voters.has(i) {
		return
	}
	for term := m.term + 1; term <= x.terms; term++ {
		try(happening{what: "$a stands for election in term $n", a: i, n: term}, func(g *group) {
			m := &g.m[i]
			m.enter(term)
			m.vote, m.votes = 1+i, 1<<i
		})
	}
}

// asksForVotes: one member gets the request of a candidate, and the candidate the answer. A
// request that comes when its candidate has moved on only costs the receiver a vote that
// nobody counts, so it leads to nothing new; nor does a refusal.
func (x *modelExplorer) asksForVotes(g *group, i ident, try trying) {
	c := &g.m[i]
	(x.members(c.log).voters &^ c.votes).each(func(to ident) {
		(x.accepts[to] & g.born &^ (1 << i)).each(func(by ident) {
			if !x.grants(&g.m[by], i, c, x.knownOnly) {
				return
			}
			lacks := x.lacksCommitted(vote{candidate: c.log, voter: g.m[by].log, known: x.known(g, &g.m[by])})
			if lacks && x.oldCopies {
				return
			}
			try(happening{what: "$b votes for $a in term $n", a: i, b: by, n: c.term}, func(g *group) {
				if lacks {
					x.fault("%s refuses its vote to %s, although nobody was started from an old copy", identity(by, x.all), identity(i, x.all))
				}
				m := &g.m[by]
				m.enter(c.term)
				m.vote = 1 + i
				g.m[i].votes |= 1 << to
			})
		})
	})
}

// vote is what decides about a vote besides Raft.
type vote struct {
	candidate, voter logID
	known            uint8 // how much of its log the voter knows to be committed
}

func (x *modelExplorer) lacksCommitted(v vote) bool {
	lacks, known := x.refuses[v]
	if !known {
		lacks = x.lacks(x.written(v.candidate, 0), x.written(v.voter, v.known), x.size[v.voter])
		x.refuses[v] = lacks
	}
	return lacks
}

// written is a log as members tell it to each other.
func (x *modelExplorer) written(log logID, applied uint8) raftrpc.Written {
	w := raftrpc.Written{Applied: uint64(applied), Last: uint64(x.size[log])}
	for n := uint8(1); n <= x.size[log]; n++ {
		if term := uint64(x.entries[x.cut(log, n)].term); n == 1 || term != w.Stretches[len(w.Stretches)-1].Term {
			w.Stretches = append(w.Stretches, raftrpc.Stretch{From: uint64(n), Term: term})
		}
	}
	return w
}

func (x *modelExplorer) wins(g *group, i ident) {
	m := &g.m[i]
	if g.sent[m.term] != 0 {
		x.fault("term %d has two masters, %s and %s", m.term, identity(g.master[m.term]-1, x.all), identity(i, x.all))
		return
	}
	m.leads = true
	g.master[m.term] = 1 + i
	x.appends(g, i, firstOfTerm, x.members(m.log))
	for term := range m.term {
		x.keeps(g, m.term, term)
	}
}

// appends has a master log one entry.
func (x *modelExplorer) appends(g *group, i ident, kind entryKind, now members) {
	m := &g.m[i]
	m.log = x.add(logEntry{before: m.log, term: m.term, kind: kind, members: now})
	m.matches(i, x.size[m.log])
	g.sent[m.term] = m.log
	x.commits(g, i)
}

// commits has a master commit what it can. That it does so at once loses no story: to commit
// only allows more, and a master may do nothing for as long as it likes.
func (x *modelExplorer) commits(g *group, i ident) {
	m := &g.m[i]
	now := x.members(m.log)
	for log := m.log; log != g.committed[m.term] && x.entries[log].term == m.term; log = x.entries[log].before {
		var have idents
		now.voters.each(func(v ident) {
			if m.has(v) >= x.size[log] {
				have |= 1 << v
			}
		})
		if !now.majority(have) {
			continue
		}
		g.committed[m.term] = log
		for later := m.term + 1; later <= x.terms; later++ {
			x.keeps(g, later, m.term)
		}
		return
	}
}

// keeps checks that the master of a later term has what was committed in an earlier one. Two
// terms can then not have committed different entries at one place either.
func (x *modelExplorer) keeps(g *group, later, earlier uint8) {
	if x.oldCopies {
		return
	}
	if g.sent[later] != 0 && !x.begins(g.sent[later], g.committed[earlier]) {
		x.fault("the master of term %d lacks what term %d has committed: it has%s, and committed is%s",
			later, earlier, x.String(g.sent[later]), x.String(g.committed[earlier]))
	}
}

// isSomewhere checks that what was committed is still in some directory.
func (x *modelExplorer) isSomewhere(g *group) {
	for _, log := range g.committed {
		found := false
		g.born.each(func(i ident) { found = found || x.begins(g.m[i].log, log) })
		if !found {
			x.fault("nobody has%s any more, which was committed, and nobody has stopped", x.String(log))
		}
	}
}

// known is how much of its log a member may know to be committed: it has heard of all that was committed in
// its term and before.
func (x *modelExplorer) known(g *group, m *member) (size uint8) {
	for term := range m.term + 1 {
		size = max(size, x.size[x.common(m.log, g.committed[term])])
	}
	return size
}

// sends: one member gets what the master of a term has logged, or the first part of it, also long
// after that master has gone. A request that changes nothing there leads to nothing new.
func (x *modelExplorer) sends(g *group, term uint8, try trying) {
	log, master := g.sent[term], g.master[term]-1
	leads := g.m[master].leads && g.m[master].term == term
	(x.told[log] &^ (1 << master)).each(func(to ident) {
		(x.accepts[to] & g.born &^ (1 << master)).each(func(by ident) {
			m := &g.m[by]
			if m.term > term {
				return
			}
			same := x.common(m.log, log)
			for part := log; ; part = x.entries[part].before {
				if part == 0 || x.entries[part].term < term && !x.partial || x.size[part] < x.size[same] {
					return
				}
				if part == same && !(leads && g.m[master].has(to) < x.size[part]) {
					return
				}
				stops := part != same && same != m.log && !x.mayReplace(uint64(x.size[same])+1, uint64(x.known(g, m)))
				if stops && x.oldCopies {
					continue // it keeps its log; that it may still vote only allows more
				}
				try(happening{what: "$b takes $n entries of $a", a: master, b: by, n: x.size[part]}, func(g *group) {
					if stops {
						x.fault("%s stops, although nobody was started from an old copy", identity(by, x.all))
					}
					m := &g.m[by]
					m.enter(term)
					if part != same {
						m.log = part
					}
					if leads {
						g.m[master].matches(to, x.size[part])
						x.commits(g, master)
					}
				})
			}
		})
	})
}

// accidents are what people and machines do.
func (x *modelExplorer) accidents(g *group, try trying) {
	if g.spent.wipes >= x.wipes {
		return
	}
	for name := range x.all {
		latest, next := ident(name), ident(name)
		for next < most && g.born.has(next) {
			latest, next = next, next+ident(x.all)
		}
		switch {
		case g.m[latest] == (member{}): // there is nothing to lose
		case x.oldCopies:
			try(happening{what: "$a is started from an old copy of its data", a: latest}, func(g *group) {
				g.spent.wipes++
				g.m[latest] = x.start().m[latest]
			})
		case x.keepsIdentity:
			try(happening{what: "$a loses its data", a: latest}, func(g *group) {
				g.spent.wipes++
				g.m[latest] = member{}
			})
		case next < most:
			try(happening{what: "$a appears besides $b", a: next, b: latest}, func(g *group) {
				g.spent.wipes++
				g.born |= 1 << next
			})
		}
	}
}
