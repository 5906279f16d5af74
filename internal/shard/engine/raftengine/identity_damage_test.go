package raftengine

// To Raft, a member with damaged rows is like any other. What this file adds to the exploration is how it gives up its log
// and its vote: a master says that it can be spared, it stops, and any number of events later it starts again.

// current returns the latest identity of each name. The others have lost their directories.
func (x *modelExplorer) current(g *group) (all idents) {
	g.born.each(func(i ident) {
		if next := i + ident(x.all); next >= most || !g.born.has(next) {
			all |= 1 << i
		}
	})
	return all
}

// spares reports whether a master with sound rows has a majority that answers it without a member.
func (x *modelExplorer) spares(g *group, i ident) (yes bool) {
	others := x.current(g) &^ (1 << i)
	(others &^ g.damaged).each(func(master ident) {
		m := &g.m[master]
		var answer idents
		others.each(func(other ident) {
			if g.m[other].term == m.term && m.has(other) > 0 {
				answer |= 1 << other
			}
		})
		yes = yes || m.leads && x.members(m.log).majority(answer)
	})
	return yes
}

// elects reports whether the current identities can elect a master and keep it.
func (x *modelExplorer) elects(g *group) bool {
	c := calm{runs: x.current(g)}
	c.runs.each(func(i ident) { c.log[i] = g.m[i].log })
	return x.mend(c).problem == ""
}

func (x *modelExplorer) damage(g *group, try trying) {
	if x.damages == 0 {
		return
	}
	x.current(g).each(func(i ident) {
		next := i + ident(x.all)
		switch {
		case g.m[i].log == 0 || next >= most:
		case !g.damaged.has(i):
			if g.damaged.count() < int(x.damages) {
				try(happening{what: "$a finds that its rows are damaged", a: i}, func(g *group) {
					g.damaged |= 1 << i
					g.m[i].enter(g.m[i].term)
				})
			}
		case !g.leaving.has(i):
			if x.spares(g, i) {
				try(happening{what: "$a is told that it can be spared, and stops", a: i}, func(g *group) { g.leaving |= 1 << i })
			}
		case x.mayQuarantine(x.spares(g, i), false):
			try(happening{what: "$a starts again as $b", a: i, b: next}, func(g *group) {
				could := x.elects(g)
				if g.born |= 1 << next; could && !x.elects(g) {
					x.fault("%s gives up its log and its vote, although they are needed", identity(i, x.all))
				}
			})
		default:
			try(happening{what: "$a starts again with its log and its vote", a: i}, func(g *group) { g.leaving &^= 1 << i })
		}
	})
}
