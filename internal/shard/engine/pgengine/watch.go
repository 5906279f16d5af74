package pgengine

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// step is what a member does after a look at the journal.
type step int

const (
	stay step = iota
	takeOver
	stepDown
	// reportLoss: the journal lacks an entry that was acknowledged.
	reportLoss
	// restart: the group is no longer the one that this member has known, so nothing in its memory can be trusted.
	restart
	// yield: a single node has found another one at work.
	yield
)

// rivalEntries is how many looks must find new entries of another writer to prove that it is running. The last commit of a
// process that has died can still arrive.
const rivalEntries = 3

// watch decides when a member takes over and when it stops. It does no I/O and reads no clock.
type watch struct {
	name, lineage string
	single        bool
	silence       time.Duration

	// acknowledged is the last entry that is known to have been acknowledged.
	acknowledged pgdb.Position
	// head has been the last entry since then, in all looks. since is zero after one that has failed.
	head  pgdb.Position
	since time.Time
	// own is the writer of this member's last attempt to lead.
	own int64
	// notBefore delays the next attempt after one that has failed by itself.
	notBefore time.Time
	foreign   int
}

// acknowledge records that an entry was acknowledged.
func (w *watch) acknowledge(p pgdb.Position) {
	if p.Seq > w.acknowledged.Seq {
		w.acknowledged = p
	}
}

// see takes a look that has asked for w.acknowledged. leading says whether the term of w.own is running.
func (w *watch) see(l pgdb.Look, leading bool, now time.Time) step {
	h := l.Head
	switch {
	case w.lineage != "" && l.Lineage != w.lineage:
		return restart
	case l.Stopped != "":
		return stepDown
	case w.acknowledged.Seq > 0 && !l.Contains && h.Term-w.acknowledged.Term < pgdb.KeptTerms:
		return reportLoss
	}
	w.lineage = l.Lineage
	// The head itself does not count: it can be visible before the standby has it.
	w.acknowledge(pgdb.Position{Seq: h.Confirmed, Term: h.Term, Writer: h.Writer})
	if h.Writer == w.own {
		w.foreign = 0
	} else if h.Position != w.head {
		w.foreign++
	}
	if h.Position != w.head || w.since.IsZero() || l.Lineage == "" {
		w.head, w.since = h.Position, now
	}
	switch {
	case leading && h.Writer != w.own:
		return stepDown
	case w.single && w.foreign > rivalEntries:
		return yield
	case leading, l.Lineage == "", now.Before(w.notBefore):
		return stay
	case w.silent(now), h.Successor == nil && h.Writer == w.own, h.Successor != nil && (*h.Successor == "" || *h.Successor == w.name):
		return takeOver
	}
	return stay
}

// silent reports whether the master has to be taken for gone.
func (w *watch) silent(now time.Time) bool { return now.Sub(w.since) >= w.silence }
