package pgengine

import (
	"fmt"
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// step is what a member does after a look at the journal.
type step int

const (
	stay step = iota
	takeOver
	stepDown
	// hesitate: the other nodes have not been asked yet.
	hesitate
	// shun: the database must not be used.
	shun
	// reportLoss: it must not be used, and that has to be recorded in it.
	reportLoss
	// restart: an operator has accepted a loss, so nothing in this member's memory can be trusted.
	restart
	// yield: a single node has found another one at work.
	yield
)

// verdict is a step, with the reason for shun and reportLoss.
type verdict struct {
	step step
	why  string
	// lacking is the watermark of reportLoss.
	lacking pgdb.Watermark
}

// evidence is what a member knows from outside the database.
type evidence struct {
	watermarks []pgdb.Watermark
	// round is the last one, or zero. alone says that there is nobody to ask.
	round
	alone bool
}

func (v evidence) positions() (all []pgdb.Position) {
	for _, m := range v.watermarks {
		all = append(all, m.Position)
	}
	return all
}

// askedAfter reports whether the other nodes have said what they knew at a later time than t.
func (v evidence) askedAfter(t time.Time) bool { return v.alone || v.began.After(t) }

// rivalEntries is how many looks must find new entries of another writer to prove that it is running. The last commit of a
// process that has died can still arrive.
const rivalEntries = 3

// watch decides when a member takes over and when it stops. It does no I/O and reads no clock.
type watch struct {
	name, lineage string
	// jealous is set for a single node, unless it is waiting as a standby.
	jealous bool
	silence time.Duration

	// trusted is set once the database has been found to have all that the other nodes know.
	trusted bool
	// head has been the last entry since then, in all looks. since is zero after one that has failed.
	head  pgdb.Position
	since time.Time
	// refused says that the port of the master has refused a connection since then.
	refused bool
	// own is the writer of this member's last attempt to lead.
	own int64
	// Until humbleUntil, a member that has failed as the master lets the others go first.
	humbleUntil time.Time
	foreign     int
}

// see takes a look that has asked for the watermarks of v. leading says whether the term of w.own is running.
func (w *watch) see(l pgdb.Look, v evidence, leading bool, now time.Time) verdict {
	h := l.Head
	if h.Writer == w.own {
		w.foreign = 0
	} else if h.Position != w.head {
		w.foreign++
	}
	if h.Position != w.head || w.since.IsZero() || l.Lineage == "" {
		w.head, w.since = h.Position, now
		w.refused = false
	}
	if doubt := w.doubt(l, v); doubt.step != stay {
		return doubt
	}
	w.lineage = l.Lineage
	w.trusted = l.Lineage != ""
	switch {
	case leading && h.Writer != w.own:
		return verdict{step: stepDown}
	case w.jealous && w.foreign > rivalEntries:
		return verdict{step: yield}
	case !leading && w.trusted && w.vacant(h, v, now):
		return verdict{step: takeOver}
	}
	return verdict{}
}

// doubt returns why the database cannot be trusted, or the zero value.
func (w *watch) doubt(l pgdb.Look, v evidence) verdict {
	switch {
	case l.Lineage == "" && (w.lineage != "" || len(v.watermarks) > 0):
		return verdict{step: shun, why: "it is empty, but the replica set has had data; correct the URL, or drop these tables and restore them"}
	case w.lineage != "" && !related(w.lineage, l.Lineage):
		return verdict{step: shun, why: "it has another store than before; restore the former one, or restart this node to use the new one"}
	}
	for i, m := range v.watermarks {
		switch {
		case outranks(m.Lineage, l.Lineage), l.Stopped == "" && engine.Rivals(m.Lineage, l.Lineage) && !outranks(l.Lineage, m.Lineage):
			return verdict{reportLoss, "the replica set has gone on in another copy of the database, where a loss was accepted", m}
		case l.Stopped == "" && m.Lineage == l.Lineage && l.Lacks[i]:
			return verdict{reportLoss, fmt.Sprintf("the journal lacks entry %d of term %d, which had been acknowledged", m.Seq, m.Term), m}
		}
	}
	switch {
	case l.Stopped != "":
		return verdict{step: shun, why: l.Stopped}
	case l.Lineage != w.lineage && (w.lineage != "" || engine.Generation(l.Lineage) > 0):
		return verdict{step: restart}
	case w.trusted:
		return verdict{}
	case !v.askedAfter(time.Time{}):
		return verdict{step: hesitate}
	}
	for node, lineage := range v.masters {
		switch {
		case !related(lineage, l.Lineage):
			return verdict{step: shun, why: "node " + node + " is the master of another store; give all nodes of the replica set the same URL and schema"}
		case lineage != l.Lineage:
			// The operator has accepted the loss of the past, not that of the tasks which are still being added there.
			unreached := pgdb.Watermark{Lineage: l.Lineage, Position: pgdb.Position{Term: math.MaxInt32}}
			return verdict{reportLoss, "node " + node + " is still the master in another copy of the database; stop the nodes that use it first", unreached}
		}
	}
	return verdict{}
}

// vacant reports whether this member should try to follow the head. A journal that stands still may be a copy, so the other
// nodes must have been asked since.
func (w *watch) vacant(h pgdb.Entry, v evidence, now time.Time) bool {
	switch {
	case !v.askedAfter(now.Add(-2 * w.silence)):
		return false
	case h.Successor != nil && *h.Successor == w.name:
		return true
	case now.Before(w.humbleUntil):
		return w.silent(now.Add(-w.silence/2)) && v.askedAfter(w.since)
	case h.Successor == nil && h.Writer == w.own, h.Successor != nil && *h.Successor == "":
		return true
	}
	return (w.refused || w.silent(now)) && v.askedAfter(w.since)
}

// silent reports whether the master has to be taken for gone.
func (w *watch) silent(now time.Time) bool { return now.Sub(w.since) >= w.silence }

// watermarkOf returns the last entry that a look shows to have been acknowledged. The head itself does not count: it can be visible
// before the standby has it.
func watermarkOf(l pgdb.Look) pgdb.Watermark {
	m := pgdb.Watermark{Lineage: l.Lineage}
	if h := l.Head; h.Confirmed > 0 {
		m.Position = pgdb.Position{Seq: h.Confirmed, Term: h.Term, Writer: h.Writer}
	}
	return m
}
