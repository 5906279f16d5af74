package fanout

import (
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

const (
	// maxHinted is the most partitions whose owners a hint lists.
	maxHinted = 64
	// hintTime is how long a hint is used again.
	hintTime = 100 * time.Millisecond
)

// madeHint is the last hint for a queue. Answers share it.
type madeHint struct {
	hint *v1.NodeHint
	at   time.Time
}

func (q *Queues) isLocal(id routing.Partition) bool {
	_, local, _ := q.peers.Owner(id)
	return local
}

// hint returns what to tell a client whose call has gone to a partition, or nil if that is on this node.
func (q *Queues) hint(e *queueEntry, k *known, called routing.Partition) *v1.NodeHint {
	if q.namer == nil || e == nil || q.isLocal(called) {
		return nil
	}
	if last := e.hint.Load(); last != nil && time.Since(last.at) < hintTime {
		return last.hint
	}
	made := &madeHint{at: time.Now()}
	owners := make([]string, k.counts.GetWrite())
	for n := range owners {
		owners[n] = q.namer.OwnerName(called.Sibling(int32(n)))
	}
	if !slices.ContainsFunc(owners, func(name string) bool { return name != owners[0] }) {
		made.hint = &v1.NodeHint{Owners: []string{owners[0]}}
	} else if len(owners) <= maxHinted {
		made.hint = &v1.NodeHint{Owners: owners}
	}
	e.hint.Store(made)
	return made.hint
}
