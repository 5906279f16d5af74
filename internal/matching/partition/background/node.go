package background

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry"
)

// Owner is the table of a node's partitions.
type Owner interface {
	// With loads a partition if necessary and calls fn with it, and again whenever fn returns ErrUnloaded.
	With(ctx context.Context, id routing.Partition, fn func(Partition) error) error
	// Owns reports whether a partition belongs to this node, and InMemory whether it is loaded.
	Owns(id routing.Partition) bool
	InMemory(id routing.Partition) bool
	// Background runs fn until it returns or the node stops. A panic is logged.
	Background(fn func(context.Context))
}

// Node is what the partitions of a node share. It does not change after the start.
type Node struct {
	*fanout.Queues
	Owner

	Router *router.Router
	Peers  fanout.Peers
	Log    *slog.Logger
	// Now is the wall clock, in unix nanoseconds. Monotonic starts at the same time, and never jumps.
	Now, Monotonic func() int64
	// Level is the feature level of the node.
	Level *feature.Gate
	// Activity has the metrics of each queue.
	Activity *activity.Table
	// Collectors are the metrics of all features, which add theirs when they are created.
	Collectors []prometheus.Collector
	// MasterRetrier repeats requests that the loss of a master has cut short.
	MasterRetrier *retry.Retrier

	pages    chan struct{}
	forwards *prometheus.CounterVec
}

const (
	// FirstRetry and LastRetry bound the pauses between tries that depend on another node.
	FirstRetry, LastRetry = 5 * time.Millisecond, 250 * time.Millisecond
	// FanOut bounds how many other partitions of a queue are called at a time.
	FanOut = 16
	// StoreTimeout bounds a read or a change of the store that no caller bounds.
	StoreTimeout = 30 * time.Second

	// PageRows and PageBytes bound the rows that a job has in memory, and pagesAtOnce how many jobs of a node have some.
	PageRows, PageBytes = 500, 1 << 20
	pagesAtOnce         = 64
	// FirstChunk and MaxChunk bound how many tasks one write removes or redrives.
	FirstChunk, MaxChunk = 16, 1000
	// MaxLongestDead bounds a list of the tasks that have been dead longest.
	MaxLongestDead = 100_000
)

// NewNode returns a node with a wall clock, which may be nil. The caller sets Queues, Owner, Peers and Activity.
func NewNode(store *router.Router, wall *clustertime.Clock, log *slog.Logger) *Node {
	began := time.Now()
	n := &Node{
		Router: store, Log: log, pages: make(chan struct{}, pagesAtOnce),
		Now:           wall.UnixNano,
		Monotonic:     func() int64 { return began.UnixNano() + int64(time.Since(began)) },
		MasterRetrier: store.Retries().Doubling("master_lost", FirstRetry, LastRetry),
	}
	n.forwards = Metric(n, prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_forwards_total",
		Help: "Calls between the partitions of a queue by kind (poll_parent, offer, poll_child, find_keys, collect_slots, grant_slots) and result (match, none, failed)."}, []string{"kind", "result"}))
	return n
}

// Metric adds a metric to those of the node, and returns it.
func Metric[C prometheus.Collector](n *Node, c C) C {
	n.Collectors = append(n.Collectors, c)
	return c
}

// Forwarded counts a call to another partition.
func (n *Node) Forwarded(kind string, match bool, err error) {
	result := "none"
	switch {
	case err != nil:
		result = "failed"
	case match:
		result = "match"
	}
	n.forwards.WithLabelValues(kind, result).Inc()
}

// QueueOf returns the name under which the events of a partition are counted.
func QueueOf(id routing.Partition) activity.Name {
	return activity.Name{Namespace: id.Namespace, Queue: id.Queue}
}

// Early returns the earlier of both clocks, so that nothing expires because the wall clock is ahead for a while.
func (n *Node) Early() int64 { return min(n.Now(), n.Monotonic()) }

// WithPage runs fn when the node has room for another page of rows.
func (n *Node) WithPage(ctx context.Context, fn func() error) error {
	return withSemaphore(ctx, n.pages, fn)
}

// WithWriter is like With, but does nothing if nobody can write to the partition. Loading it fences whoever still has it.
func (n *Node) WithWriter(ctx context.Context, id routing.Partition, fn func(Partition) error) error {
	if err := CheckNumber(id.Number); err != nil {
		return err
	}
	if _, ok, err := n.StoredMeta(ctx, id); err != nil || !ok {
		return err
	}
	// A partition that the queue has given up cannot be loaded, and has lost its owner already.
	if err := n.With(ctx, id, fn); err != nil && !GivenUp(err, id) {
		return err
	}
	return nil
}

// UnknownTask reports whether a partition that is not in memory has none of the tasks. A search for a task may have to
// ask all partitions of a queue, and loading them would cost a write each.
func (n *Node) UnknownTask(ctx context.Context, at routing.Partition, ids ...routing.TaskID) (bool, error) {
	if !n.Owns(at) || n.InMemory(at) {
		return false, nil
	}
	known, err := views.Stored(ctx, n.Queues, at, func(v *storage.View, uid uint64) (bool, error) {
		ahead := IDsAhead(v, uid, ids)
		for _, id := range ids {
			if _, ok, err := rows.FindOutcome(ahead, uid, id); ok || err != nil {
				return ok, err
			}
		}
		return false, nil
	})
	return !known, err
}

// IDsAhead reads the rows of some IDs in one round trip.
func IDsAhead(v rows.View, uid uint64, ids []routing.TaskID) rows.View {
	return rows.ReadAhead(v, len(ids), func(v rows.View, i int) { _, _, _ = rows.GetID(v, uid, ids[i]) })
}

// Durable is like View, but loads the partition and first waits until all its earlier changes are durable.
func Durable[T any](ctx context.Context, n *Node, id routing.Partition, look func(*storage.View, Partition) (T, error)) (found T, err error) {
	err = n.With(ctx, id, func(p Partition) (err error) {
		if err := p.Do(ctx, &partition.Barrier{}); err != nil {
			return err
		}
		found, err = View(ctx, p, func(v *storage.View) (T, error) { return look(v, p) })
		return n.StoreError(err)
	})
	return found, err
}
