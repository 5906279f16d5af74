package raftengine

import (
	"time"

	"github.com/hashicorp/raft"
)

// A round of replication costs a sync on each member and two messages for each replica, however little it carries. The callers that
// one round answers usually come back at once. Left alone, they would just miss the next round, and small groups would take turns for
// ever. So a busy master has one small round in flight, and begins the next when those callers are back.

const (
	// Commands wait for callers that do not come back for as long as the last round took, within these limits.
	gatherTime    = time.Millisecond
	maxGatherTime = 3 * time.Millisecond
	// With fewer than fewCommands in flight, none waits.
	fewCommands = 3
	// A round with roundCommands or roundBytes is worth its cost.
	roundCommands, roundBytes = 32, 128 << 10
)

// gather is the wait for the commands of the next round. The lock of the queue guards it.
type gather struct {
	want  int // 0 while nothing is awaited
	timer *time.Timer
	round timer // runs since the last round began, and needs no lock
}

// beginRound is beginSync for a master with replicas. Large rounds may overlap.
func (q *queue) beginRound(logs []*raft.Log) {
	bytes := 0
	for _, l := range logs {
		bytes += len(l.Data)
	}
	if bytes < roundBytes {
		q.gather.round.begin()
		q.replicating.Store(true)
		q.beginSync()
	}
}

// beginGather is called when committed proposals have reached the fsm.
func (q *queue) beginGather() {
	g := &q.gather
	if !q.replicating.Swap(false) || q.live() < fewCommands || g.want > 0 {
		return
	}
	g.want = min(q.live(), roundCommands)
	wait := min(max(g.round.running(), gatherTime), maxGatherTime)
	if g.timer == nil {
		g.timer = time.AfterFunc(wait, q.endGather)
	} else {
		g.timer.Reset(wait)
	}
}

// gathers reports whether the proposals that wait should go on waiting.
func (q *queue) gathers() bool {
	g := &q.gather
	if g.want > 0 && (q.count-q.sent >= g.want || q.bytes >= roundBytes) {
		g.want = 0
		g.timer.Stop()
	}
	return g.want > 0
}

func (q *queue) endGather() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.gather.want = 0
	q.pump()
}
