package eviction

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// lookEvery is how often the shortages are looked at, and retryPause the pause after a round that has failed.
	lookEvery, retryPause = time.Second, 5 * time.Second
	// roundTimeout bounds a round. Partitions go on with what they were told.
	roundTimeout = time.Minute
	// progressEvery is how often a partition is asked whether it has finished.
	progressEvery = 100 * time.Millisecond
	// loggedQueues is how many queues the log names for a round.
	loggedQueues = 10
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	evicted prometheus.Counter
	// last is when this node last evicted anything, or nil.
	last atomic.Pointer[time.Time]
}

// New returns the service of a node.
func New(n *background.Node) *Service {
	return &Service{Node: n, evicted: background.Metric(n, prometheus.NewCounter(prometheus.CounterOpts{
		Name: "switchyard_matching_history_evicted_bytes_total",
		Help: "Bytes of history that were removed before their time, because disks were low on space.",
	}))}
}

// LastEviction returns when a partition of this node last lost history to low space, or zero.
func (svc *Service) LastEviction() time.Time {
	if at := svc.last.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// WatchShortages evicts history until ctx ends, whenever this node is the chosen one.
func (svc *Service) WatchShortages(ctx context.Context, chosen func() bool) {
	ledgers := map[string]*ledger{}
	for pace.Sleep(ctx, cadence.Until(lookEvery)) {
		shortages := svc.Router.Shortages()
		// The space of the last rounds is free once their shortage is over.
		maps.DeleteFunc(ledgers, func(set string, _ *ledger) bool { return shortages[set] == 0 })
		if len(shortages) == 0 || !chosen() {
			continue
		}
		for _, set := range slices.Sorted(maps.Keys(shortages)) {
			ledgers[set] = cmp.Or(ledgers[set], new(ledger))
			err := svc.makeRoom(ctx, set, int64(min(shortages[set], math.MaxInt64)), ledgers[set])
			if err != nil && ctx.Err() == nil {
				svc.Log.Warn("cannot evict history from disks that are low on space", "replica_set", set, "err", err)
				pace.Sleep(ctx, retryPause)
			}
		}
	}
}

// makeRoom is a round for one replica set.
func (svc *Service) makeRoom(ctx context.Context, set string, shortage int64, l *ledger) error {
	owed := l.owed(shortage, time.Now())
	if owed == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	sizes, err := readSizes(ctx, svc.Router, set)
	if err != nil {
		return err
	}
	if futile(sizes, shortage) {
		if len(sizes) > 0 {
			svc.Log.Warn("disks are low on space, but the history of tasks stays: it is too small to help", "replica_set", set, "lacking_bytes", shortage)
		}
		l.note(owed, time.Now())
		return nil
	}
	evicted, err := svc.apply(ctx, plan(sizes, owed))
	// Even after an error, since a partition that has not answered may have evicted all the same.
	l.note(owed, time.Now())
	svc.logRound(set, shortage, evicted)
	return err
}

// apply returns how many bytes each queue has lost.
func (svc *Service) apply(ctx context.Context, cuts []cut) (map[routing.Partition]int64, error) {
	var mu sync.Mutex
	evicted := map[routing.Partition]int64{}
	err := background.Each(svc.Node, slices.All(cuts), func(_ int, c cut) error {
		peer, _, err := svc.Peers.Owner(c.id)
		if err != nil {
			return err
		}
		resp, err := peer.EvictHistory(ctx, &v1.EvictHistoryRequest{Namespace: c.id.Namespace, Queue: c.id.Queue, Partition: c.id.Number, KeepBytes: c.keep})
		if resp.GetEvictedBytes() > 0 {
			mu.Lock()
			defer mu.Unlock()
			evicted[c.queue()] += resp.GetEvictedBytes()
		}
		return err
	})
	return evicted, err
}

func (svc *Service) logRound(set string, shortage int64, evicted map[routing.Partition]int64) {
	if len(evicted) == 0 {
		return
	}
	var total int64
	var largest []string
	for _, q := range slices.SortedFunc(maps.Keys(evicted), func(a, b routing.Partition) int {
		return cmp.Or(cmp.Compare(evicted[b], evicted[a]), cmp.Compare(a.Key(), b.Key()))
	}) {
		total += evicted[q]
		if len(largest) < loggedQueues {
			largest = append(largest, fmt.Sprintf("%s/%s:%d", q.Namespace, q.Queue, evicted[q]))
		}
	}
	svc.Log.Warn("disks are low on space; evicted the oldest history of the largest queues",
		"replica_set", set, "lacking_bytes", shortage, "evicted_bytes", total, "queues", len(evicted), "largest", largest)
}

// EvictHistory returns when the partition has removed the rows.
func (svc *Service) EvictHistory(ctx context.Context, req *v1.EvictHistoryRequest) (*v1.EvictHistoryResponse, error) {
	id := routing.Root(req.GetNamespace(), req.GetQueue()).Sibling(req.GetPartition())
	resp := &v1.EvictHistoryResponse{}
	err := svc.WithWriter(ctx, id, func(p background.Partition) error {
		last := &partition.EvictHistory{Keep: max(req.GetKeepBytes(), 0)}
		if err := p.Do(ctx, last); err != nil {
			return err
		}
		for last.Left > 0 {
			if !pace.Sleep(ctx, progressEvery) {
				return svc.StoreError(ctx.Err())
			}
			// This has no limit, because tasks that end meanwhile must not keep the eviction going.
			next := &partition.EvictHistory{Keep: math.MaxInt64}
			if err := p.Do(ctx, next); err != nil {
				return err
			}
			if gone := next.Evicted - last.Evicted; gone > 0 {
				resp.EvictedBytes += gone
				svc.evicted.Add(float64(gone))
				svc.last.Store(new(time.Unix(0, svc.Now()).UTC()))
			}
			last = next
		}
		return nil
	})
	// The node that plans the round may be another one, and it is this one that doctor and the alerts name.
	if resp.EvictedBytes > 0 {
		svc.Log.Warn("removed history early, because disks are low on space",
			"namespace", id.Namespace, "queue", id.Queue, "partition", id.Number, "evicted_bytes", resp.EvictedBytes)
	}
	return resp, err
}
