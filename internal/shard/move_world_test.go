package shard

import (
	"fmt"
	"strings"
)

// The world that the explorer of the move protocol goes through: replica sets, and messages between them.

const maxSets = 3

var setNames = [maxSets]string{"a", "b", "c"}

func setOf(name string) int {
	for i, n := range setNames {
		if n == name {
			return i
		}
	}
	panic("no such set " + name)
}

// node is one replica set: what its log says, and what its master remembers.
type node struct {
	row  Row
	data uint8
	// In the master's memory: a transfer is worked on, chunks given, version given, writes noted since.
	live        bool
	next, given uint8
	noted       bool
	// overlooked: a write was not noted, and no chunk has it.
	overlooked bool
}

// incomplete marks a version in which a row is missing.
const incomplete = 0x80

// write is an acknowledged write, which makes version v.
func (n *node) write(v uint8, noted bool) {
	n.data = v
	if noted {
		n.noted = n.live
	} else {
		n.overlooked = true
	}
}

// forget is what a new master has in its memory.
func (n *node) forget() { n.live, n.next, n.given, n.noted, n.overlooked = false, 0, 0, false, false }

// given says whether a source thinks that it has given everything.
func (n *node) gaveAll() bool { return n.next > 0 && !n.noted }

type messageKind uint8

const (
	msgPrepare messageKind = iota
	msgChunk
	msgCommit
	msgDrop
	msgReply
	msgLook
	msgOutcome
	msgProposal
)

var messageNames = [...]string{"prepare", "chunk", "commit", "drop", "reply", "look", "outcome", "log"}

type message struct {
	kind            messageKind
	from, to        uint8
	t               uint64
	readOnly        bool
	seq, ver        uint8
	reply           Reply
	transferOutcome TransferOutcome
	event           EventKind
	taken           Progress // of a commit, of an outcome and of events
}

func (m message) String() string {
	s := fmt.Sprintf("%s→%s %s t%d", setNames[m.from], setNames[m.to], messageNames[m.kind], m.t)
	switch m.kind {
	case msgChunk:
		s += fmt.Sprintf(" #%d v%d", m.seq, m.ver)
	case msgReply:
		s += fmt.Sprintf(" %v %+v", m.reply.ReceiverState, m.reply.Taken)
	case msgOutcome:
		s += " " + m.transferOutcome.String()
	case msgProposal:
		s += " " + m.event.String()
	}
	return s
}

const messageWords = 10

type messageSet [messageWords]uint64

// add reports whether there was something new in o.
func (s *messageSet) add(o *messageSet) (added bool) {
	for i, v := range o {
		added = added || v&^s[i] != 0
		s[i] |= v
	}
	return added
}

type world struct {
	n             [maxSets]node
	sent          messageSet
	acked         uint8
	sends, toggle uint8
	losses        uint8
	readOnly      bool // what the owner was told last
}

// key is what the replica sets know and remember, in few bytes.
type key struct {
	n    [maxSets]uint64
	rest uint64
}

func (n *node) key() uint64 {
	v := uint64(n.row.State) | b2u(n.row.ReadOnly)<<3 | b2u(n.live)<<4
	if n.row.Peer != "" {
		v |= uint64(setOf(n.row.Peer)+1) << 5
	}
	v |= n.row.Transfer<<7 | n.row.Taken.Chunks<<15 | n.row.Taken.Rows<<23 | n.row.Taken.Sum<<25 // 8, 8, 2, 8 bits
	return v | uint64(n.data)<<33 | uint64(n.next)<<41 | uint64(n.given)<<49 | b2u(n.noted)<<57 | b2u(n.overlooked)<<58
}

func (w *world) key() key {
	k := key{rest: uint64(w.acked) | b2u(w.readOnly)<<8}
	for i := range w.n {
		k.n[i] = w.n[i].key()
	}
	return k
}

// deliveries holds what comes of each message for one state of one replica set; it depends on nothing else.
type deliveries struct {
	outcome []delivered // by message
	known   messageSet  // which of them are filled in
	changes messageSet  // which of them change more than the messages under way
}

type delivered struct {
	node    node
	sent    messageSet
	problem error
}

func b2u(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// covers reports whether all that can come of o can come of w, which has the same key: more messages
// are under way and less trouble has been spent.
func (w *world) covers(o *world) bool {
	for i := range w.sent {
		if o.sent[i]&^w.sent[i] != 0 {
			return false
		}
	}
	return w.sends <= o.sends && w.toggle <= o.toggle && w.losses <= o.losses
}

func (w *world) String() string {
	var b strings.Builder
	for i := range w.n {
		n := &w.n[i]
		fmt.Fprintf(&b, "%s: %v ro=%v peer=%s t%d taken %+v v%d live=%v given #%d v%d; ", setNames[i],
			n.row.State, n.row.ReadOnly, n.row.Peer, n.row.Transfer, n.row.Taken, n.data, n.live, n.next, n.given)
	}
	fmt.Fprintf(&b, "acknowledged v%d", w.acked)
	return b.String()
}
