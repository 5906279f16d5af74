package fanout

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// How many partitions a queue has is known to its partitions; clients learn it from
// them. A request says what its client believes and is refused when that is too far
// off, so that a client cannot go on for long with counts that are out of date.

// CountsPause is the least time between two looks for newer counts.
const CountsPause = 50 * time.Millisecond

// QueueName is a queue's key in memory.
type QueueName struct{ Namespace, Queue string }

// queueEntry is what is remembered of a queue to choose partitions.
type queueEntry struct {
	known     atomic.Pointer[known]  // nil when nothing is
	created   atomic.Pointer[newRow] // until NewRow takes it
	hint      atomic.Pointer[madeHint]
	polls     pollCounts
	callPolls pollCounts
	random    *routing.Sequence // for polls by backlog
}

// known is what this process knows of a queue's partitions. It does not change.
type known struct {
	counts *v1.PartitionCounts
	header *v1.PartitionCounts // as requests carry it
	// backlogs are those of the partitions that are polled, nil when they are not known;
	// polls and bare are the weights that follow from them.
	backlogs    []int64
	polls, bare routing.Weights
	byBacklog   bool
	// placement follows from the counts. If the queue has another one, partitions pass tasks on, and only they set
	// placementVersion.
	placement        routing.Placement
	placementVersion int64
}

func knownCounts(c *v1.PartitionCounts) *known {
	k := &known{counts: c, header: &v1.PartitionCounts{
		Read: c.GetRead(), Write: c.GetWrite(), Version: c.GetVersion(), BacklogCap: c.GetBacklogCap(), BacklogVersion: c.GetBacklogVersion(),
	}}
	k.placement = routing.NewPlacement(c.GetWrite(), queuerow.BacklogsOf(c.GetBacklog()), c.GetBacklogCap())
	if c.GetBacklogCap() <= 0 || len(c.GetBacklog()) < int(c.GetRead()) {
		return k
	}
	k.backlogs = queuerow.BacklogsOf(c.GetBacklog()[:c.GetRead()])
	k.polls, k.bare, k.byBacklog = routing.PollWeights(c.GetRead(), k.backlogs, c.GetBacklogCap())
	return k
}

// asHeader is what requests carry; nothing for those that are not about counts.
func (k *known) asHeader() *v1.PartitionCounts {
	if k == nil {
		return nil
	}
	return k.header
}

// queueTable remembers queues as long as they are used. An entry that is not used
// for one to two hours is forgotten, or earlier if many others are used.
type queueTable struct {
	mu      sync.Mutex
	now     map[QueueName]*queueEntry // used in this turn
	before  map[QueueName]*queueEntry // used in the one before
	turnsAt time.Time
}

// A turn ends after so much time, or so many queues.
const (
	queueTurn     = time.Hour
	queuesPerTurn = 10_000
)

func (t *queueTable) get(n QueueName) *queueEntry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); now.After(t.turnsAt) || len(t.now) > queuesPerTurn {
		t.before, t.now, t.turnsAt = t.now, map[QueueName]*queueEntry{}, now.Add(queueTurn)
	}
	e := t.now[n]
	if e == nil {
		if e = t.before[n]; e == nil {
			e = &queueEntry{random: routing.NewSequence(rand.Uint64())}
		}
		t.now[n] = e
	}
	return e
}

// partitionsOf returns a queue's entry with its counts, read from its row when they
// are not known. create makes the queue if it is not there and may be made.
func (q *Queues) partitionsOf(ctx context.Context, namespace, queue string, create bool) (*queueEntry, *known, error) {
	e := q.table.get(QueueName{namespace, queue})
	if k := e.known.Load(); k != nil {
		return e, k, nil
	}
	if q.router == nil {
		c, err := q.rootCounts(ctx, namespace, queue, true)
		if err != nil {
			return nil, nil, err
		}
		k := knownCounts(c)
		e.known.Store(k)
		return e, k, nil
	}
	row, err := q.rowToUse(ctx, e, namespace, queue, create)
	if err != nil {
		return nil, nil, err
	}
	c := queuerow.CountsOf(row)
	if c.GetBacklogCap() > 0 { // the row's backlogs are those of the last change
		if newer, err := q.rootCounts(ctx, namespace, queue, false); err == nil && queuerow.Plausible(newer) && !queuerow.OlderCounts(newer, c) {
			c = newer
		}
	}
	k := knownCounts(c)
	e.known.Store(k)
	return e, k, nil
}

// rootTime bounds the question for a root's counts when they are only to be newer.
const rootTime = 2 * time.Second

// rootCounts asks a queue's root for the counts: if it is in memory, or else having it
// loaded.
func (q *Queues) rootCounts(ctx context.Context, namespace, queue string, load bool) (c *v1.PartitionCounts, err error) {
	id := routing.Root(namespace, queue)
	ask := func(peer v1.MatchingServiceServer) error {
		resp, err := peer.DescribePartition(ctx, &v1.DescribePartitionRequest{Namespace: namespace, Queue: queue, OnlyIfLoaded: !load})
		c = resp.GetCounts()
		return err
	}
	if load {
		err = q.callOwner(ctx, id, ask)
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, rootTime)
		defer cancel()
		var peer v1.MatchingServiceServer
		if peer, _, err = q.peers.Owner(id); err == nil {
			err = ask(peer)
		}
	}
	if err == nil && (!queuerow.Plausible(c) || c.GetRead() > routing.MaxPartitions) {
		err = reason.New(codes.Unavailable, reason.NotReady, map[string]string{"queue": queue}, "the root partition of queue %q does not know the number of partitions", queue)
	}
	return c, err
}

// forgetCounts makes the next call look the counts up.
func (q *Queues) forgetCounts(namespace, queue string) {
	q.table.get(QueueName{namespace, queue}).known.Store(nil)
}

// learn takes over what an answer says about the counts, unless something newer is known.
func (e *queueEntry) learn(c *v1.PartitionCounts) {
	if !queuerow.Plausible(c) || c.GetRead() > routing.MaxPartitions {
		return
	}
	var fresh *known
	for {
		old := e.known.Load()
		if old != nil && (queuerow.OlderCounts(c, old.counts) || queuerow.SameCounts(c, old.counts)) {
			return
		}
		if fresh == nil {
			fresh = knownCounts(c)
		}
		if e.known.CompareAndSwap(old, fresh) {
			return
		}
	}
}
