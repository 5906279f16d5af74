package raftengine

import (
	"fmt"
	"math/bits"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// This file is Raft as hashicorp/raft does it, without time, disks and wires: what a data directory
// holds, and when a vote, an entry or a change of the members is taken. identity_model_test.go
// lets all of it happen in every order.

// ident is one identity: the first one of each name, then the second one of each, and so on.
type ident = uint8

// most is how many identities there can be, and mostTerms how many terms.
const (
	most      = 8
	mostTerms = 6
)

// idents is a set of identities.
type idents uint8

func (s idents) has(i ident) bool { return s>>i&1 == 1 }
func (s idents) count() int       { return bits.OnesCount8(uint8(s)) }

func (s idents) each(fn func(ident)) {
	for ; s != 0; s &= s - 1 {
		fn(ident(bits.TrailingZeros8(uint8(s))))
	}
}

// members is a configuration of Raft.
type members struct {
	voters, others idents
	mute           idents // those that are not to vote, whatever they do now
}

func (m members) all() idents { return m.voters | m.others }

// majority tells whether a set of identities has more than half of the votes.
func (m members) majority(s idents) bool { return 2*(s&m.voters).count() > m.voters.count() }

// changed is m after one change, as Raft makes it. ok is false when Raft refuses.
func (m members) changed(do raft.ConfigurationChangeCommand, i ident, mute bool) (next members, ok bool) {
	bit := idents(1) << i
	switch do {
	case raft.AddVoter:
		m.voters, m.others = m.voters|bit, m.others&^bit
	case raft.AddNonvoter:
		m.others |= bit &^ m.voters
	case raft.DemoteVoter:
		m.others |= m.voters & bit
		m.voters &^= bit
		return m, m.voters != 0
	default:
		return members{m.voters &^ bit, m.others &^ bit, m.mute &^ bit}, m.voters&^bit != 0
	}
	m.mute &^= bit
	if mute {
		m.mute |= bit
	}
	return m, true
}

// entryKind says what an entry of the log holds besides its term.
type entryKind uint8

const (
	firstOfTerm entryKind = iota
	value
	configuration
)

// logEntry is an entry together with all before it: no two logs that have an entry of the same
// term at the same place differ before it, which is what the check for two masters in one term
// makes sure of. So one number stands for a whole log.
type logEntry struct {
	before  logID
	term    uint8
	kind    entryKind
	members members // the latest ones up to here
}

type logID uint32

// logs has every log that came up; 0 is the empty one.
type logs struct {
	entries []logEntry
	size    []uint8
	// told has the members that the master of the entry's term has sent entries to by then.
	told    []idents
	numbers map[logEntry]logID
}

func newLogs() *logs {
	return &logs{entries: make([]logEntry, 1), size: make([]uint8, 1), told: make([]idents, 1), numbers: make(map[logEntry]logID)}
}

func (l *logs) add(e logEntry) logID {
	id, ok := l.numbers[e]
	if !ok {
		id = logID(len(l.entries))
		told := l.entries[e.before].members.all() | e.members.all()
		if l.entries[e.before].term == e.term {
			told |= l.told[e.before]
		}
		l.entries, l.size, l.told = append(l.entries, e), append(l.size, l.size[e.before]+1), append(l.told, told)
		l.numbers[e] = id
	}
	return id
}

func (l *logs) members(id logID) members { return l.entries[id].members }

// cut returns the first n entries of a log.
func (l *logs) cut(id logID, n uint8) logID {
	for l.size[id] > n {
		id = l.entries[id].before
	}
	return id
}

// begins tells whether a log begins with another one.
func (l *logs) begins(id, with logID) bool { return l.cut(id, l.size[with]) == with }

// common is what two logs have in common.
func (l *logs) common(a, b logID) logID {
	n := min(l.size[a], l.size[b])
	for a, b = l.cut(a, n), l.cut(b, n); a != b; {
		a, b = l.entries[a].before, l.entries[b].before
	}
	return a
}

// changedAt returns the log up to the latest change of the members.
func (l *logs) changedAt(id logID) logID {
	for id != 0 && l.entries[id].kind != configuration {
		id = l.entries[id].before
	}
	return id
}

func (l *logs) String(id logID) string {
	var b strings.Builder
	if id != 0 {
		b.WriteString(l.String(l.entries[id].before))
	}
	switch e := l.entries[id]; {
	case id == 0:
	case e.kind == configuration:
		fmt.Fprintf(&b, " %d:%v", e.term, e.members)
	case e.kind == value:
		fmt.Fprintf(&b, " %d:value", e.term)
	default:
		fmt.Fprintf(&b, " %d", e.term)
	}
	return b.String()
}

// member is the data directory of one identity, and what its process remembers besides.
type member struct {
	log  logID
	term uint8
	vote uint8 // 1 + who got it in this term, 0 for nobody

	// A candidate's or master's memory; all zero for a replica.
	leads bool
	votes idents
	match uint32 // how much of the master's log each identity has, 4 bits each
}

func (m *member) has(i ident) uint8 { return uint8(m.match >> (4 * i) & 15) }

func (m *member) matches(i ident, n uint8) {
	if n > m.has(i) {
		m.match = m.match&^(15<<(4*i)) | uint32(n)<<(4*i)
	}
}

// enter makes m a replica in a term.
func (m *member) enter(term uint8) {
	if m.term != term {
		m.term, m.vote = term, 0
	}
	m.leads, m.votes, m.match = false, 0, 0
}

// grants tells whether a member votes for a candidate. knownOnly: only when it believes that the
// candidate has a vote.
func (l *logs) grants(m *member, candidate ident, c *member, knownOnly bool) bool {
	if knownOnly && m.log != 0 && !l.members(m.log).voters.has(candidate) {
		return false
	}
	if c.term < m.term || c.term == m.term && m.vote != 0 && m.vote != 1+candidate {
		return false
	}
	mine, theirs := l.entries[m.log].term, l.entries[c.log].term
	return mine < theirs || mine == theirs && l.size[m.log] <= l.size[c.log]
}

// identity gives an identity as the engine knows it, when there are so many names.
func identity(i ident, names int) string {
	return fmt.Sprintf("%c#%d", 'a'+int(i)%names, 1+int(i)/names)
}

func identOf(id string, names int) ident {
	name, n, _ := strings.Cut(id, "#")
	return ident(int(name[0]-'a') + names*int(n[0]-'1'))
}

// servers gives members as the engine sees them.
func (m members) servers(names int) []raft.Server {
	var out []raft.Server
	m.all().each(func(i ident) {
		s := raft.Server{ID: raft.ServerID(identity(i, names)), Suffrage: raft.Nonvoter}
		s.Address = raftrpc.ServerAddress("host", string(s.ID), !m.mute.has(i))
		if m.voters.has(i) {
			s.Suffrage = raft.Voter
		}
		out = append(out, s)
	})
	return out
}
