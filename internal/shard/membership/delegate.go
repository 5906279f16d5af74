package membership

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// What memberlist calls. It holds its own lock meanwhile, so nothing here may call it.
var (
	_ memberlist.Delegate         = (*gossip)(nil)
	_ memberlist.EventDelegate    = (*gossip)(nil)
	_ memberlist.AliveDelegate    = (*gossip)(nil)
	_ memberlist.MergeDelegate    = (*gossip)(nil)
	_ memberlist.ConflictDelegate = (*gossip)(nil)
	_ memberlist.PingDelegate     = (*gossip)(nil)
)

func (g *gossip) NodeMeta(limit int) []byte {
	meta := g.m.Self().appendMeta(nil)
	if len(meta) > limit {
		panic(fmt.Sprintf("membership: node metadata is %d bytes; the limit is %d", len(meta), limit)) // Node.check bounds it
	}
	return meta
}

func (g *gossip) NotifyMsg(msg []byte) { g.take(msg) }

func (g *gossip) MergeRemoteState(state []byte, _ bool) { g.take(state) }

func (g *gossip) take(msg []byte) {
	list, err := readEntries(msg, g.m.Self().ClusterID)
	list = slices.DeleteFunc(list, func(f Entry) bool {
		if f.Key != "" {
			return false
		}
		g.hear(f.Node, time.Unix(0, int64(f.Version)))
		return true
	})
	if err == nil {
		err = g.m.learn(list...)
	}
	if err != nil {
		g.m.log.Warn("cluster: ignored entries of another node", "err", err)
	}
}

// LocalState implements memberlist.Delegate. Nodes that meet exchange it first of all, so the time is
// there too: as an entry without a key, which a version that does not know it leaves out.
func (g *gossip) LocalState(bool) []byte {
	self := g.m.Self()
	return appendEntries(nil, self.ClusterID, append(g.m.Entries(), Entry{Node: self.Name, Version: uint64(g.wall().UnixNano())})...)
}

// AckPayload implements memberlist.PingDelegate: each answer to a probe tells the time.
func (g *gossip) AckPayload() []byte {
	return binary.AppendUvarint(nil, uint64(g.wall().UnixNano()))
}

func (g *gossip) NotifyPingComplete(peer *memberlist.Node, took time.Duration, payload []byte) {
	if t, n := binary.Uvarint(payload); n > 0 {
		g.hear(peer.Name, time.Unix(0, int64(t)).Add(took/2))
	}
}

func (g *gossip) GetBroadcasts(overhead, limit int) [][]byte {
	return g.queue.GetBroadcasts(overhead, limit)
}

// spread passes an entry on. What does not get through travels with the next exchange of
// everything.
func (g *gossip) spread(f Entry) {
	g.queue.QueueBroadcast(change{f.Key, appendEntries(nil, g.m.Self().ClusterID, f)})
}

// change is an entry on its way; a newer one of its key takes its place.
type change struct {
	key string
	msg []byte
}

func (n change) Name() string    { return n.key }
func (n change) Message() []byte { return n.msg }
func (n change) Finished()       {}
func (n change) Invalidates(other memberlist.Broadcast) bool {
	o, ok := other.(change)
	return ok && o.key == n.key
}

func (g *gossip) NotifyJoin(peer *memberlist.Node) { g.NotifyUpdate(peer) }

func (g *gossip) NotifyUpdate(peer *memberlist.Node) {
	n, err := nodeOf(peer.Name, peer.Meta)
	if err != nil {
		g.m.log.Error("cluster: a node sent invalid metadata", "node", peer.Name, "err", err) // NotifyAlive refuses it
		return
	}
	g.came(peer.Name, peer.Address())
	g.m.set(n)
}

func (g *gossip) NotifyLeave(peer *memberlist.Node) {
	// The library does not say here whether it left or was found dead; one that leaves has
	// told its stop before.
	n, _ := g.m.View().Node(peer.Name)
	g.went(peer.Name, peer.Address(), n, time.Now())
	g.m.remove(peer.Name)
}

// NotifyAlive implements memberlist.AliveDelegate: it keeps out whom NotifyMerge did not
// see.
func (g *gossip) NotifyAlive(peer *memberlist.Node) error {
	if err := g.check(peer); err != nil {
		g.refused(err)
		return err
	}
	return nil
}

// NotifyMerge implements memberlist.MergeDelegate: with one node that does not fit,
// nothing is taken over. Nodes that are too old are only left out, by NotifyAlive, unless there are no others.
func (g *gossip) NotifyMerge(peers []*memberlist.Node) error {
	// Whether a bucket_count is being doubled may be said by any of them.
	g.m.mu.Lock()
	for _, p := range peers {
		if n, err := nodeOf(p.Name, p.Meta); err == nil {
			g.m.noteSplit(n)
		}
	}
	g.m.mu.Unlock()
	var tooOld error
	anyFits := false
	for _, p := range peers {
		err := g.check(p)
		if err == nil && running(p) {
			err = g.checkName(p)
			anyFits = anyFits || p.Name != g.m.Self().Name
		}
		if r, ok := err.(*RefusedError); ok && r.Cause == OtherTooOld {
			tooOld = err
		} else if err != nil {
			g.refused(err)
			return err
		}
	}
	if anyFits {
		return nil
	}
	g.refused(tooOld)
	return tooOld
}

func running(p *memberlist.Node) bool {
	return p.State == memberlist.StateAlive || p.State == memberlist.StateSuspect
}

// check says why a node can't be of this cluster.
func (g *gossip) check(peer *memberlist.Node) error {
	n, err := nodeOf(peer.Name, peer.Meta)
	if err != nil {
		return &RefusedError{Node: peer.Name, Cause: Unreadable, text: fmt.Sprintf(
			"node %.64q at %s is not a Switchyard node, or has an incompatible version", peer.Name, peer.Address())}
	}
	g.m.mu.Lock()
	defer g.m.mu.Unlock()
	g.m.noteSplit(n)
	if n.Name == g.m.self.Name && n.ClusterID == g.m.self.ClusterID {
		return nil // an older version of itself, or a namesake, which has its own check
	}
	if err := g.m.refuses(n); err != nil {
		return err
	}
	// Gossip still lists a node for a while after it was stopped for its upgrade.
	if err := g.m.refusesLevel(n); err != nil && running(peer) {
		return err
	}
	return nil
}

// checkName finds a namesake of this node.
func (g *gossip) checkName(peer *memberlist.Node) error {
	if peer.Name == g.m.Self().Name && peer.Address() != g.self {
		g.meet(peer)
		return &RefusedError{Node: peer.Name, Cause: NameTaken, mayPass: true, text: fmt.Sprintf(
			"node %q already exists at %s, but this one is at %s; %s", peer.Name, peer.Address(), g.self, NameTakenAdvice)}
	}
	return nil
}

// meet notes a namesake of this node.
func (g *gossip) meet(peer *memberlist.Node) {
	n, err := nodeOf(peer.Name, peer.Meta)
	if err != nil {
		return // check has refused it
	}
	now := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.namesake.InternalAddress != n.InternalAddress {
		g.namesake.First = now
	}
	g.namesake.Node, g.namesake.Last = n, now
}

func (g *gossip) NotifyConflict(existing, other *memberlist.Node) {
	err := &RefusedError{Node: other.Name, Cause: NameTaken, mayPass: true, text: fmt.Sprintf(
		"node %q already exists at %s, but another one is at %s; %s", existing.Name, existing.Address(), other.Address(), NameTakenAdvice)}
	g.refused(err)
}

// refused remembers a refusal and logs it, once while nothing else is refused.
func (g *gossip) refused(err error) {
	r, ok := err.(*RefusedError)
	if !ok {
		return
	}
	g.mu.Lock()
	news := g.refusal == nil || g.refusal.text != r.text
	g.refusal = r
	g.mu.Unlock()
	if news {
		g.m.log.Error("cluster: rejected a node", "node", r.Node, "cause", string(r.Cause), "err", r)
	}
}

// logWriter hands memberlist's lines to slog. It warns of much that is normal while nodes
// come and go.
type logWriter struct{ log *slog.Logger }

func (w logWriter) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	level := slog.LevelDebug
	if rest, ok := strings.CutPrefix(text, "[ERR] "); ok {
		level, text = slog.LevelWarn, rest
	} else if i := strings.Index(text, "] "); i > 0 && text[0] == '[' {
		text = text[i+2:]
	}
	w.log.Log(context.Background(), level, "gossip: "+strings.TrimPrefix(text, "memberlist: "))
	return len(line), nil
}
