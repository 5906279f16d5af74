package autoscale

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale/scaling"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// Options configure a Service.
type Options struct {
	Scaling Scaling
	// Partitions is the default partition count of a queue.
	Partitions int
	// DropStored deletes a partition without asking its owner, if it is empty.
	DropStored func(context.Context, routing.Partition) (empty bool, err error)
}

// Scaling sets the pace of managed partition counts. The zero value of a field takes
// its default.
type Scaling struct {
	// Interval is how often a root asks the partitions of its queue. Default 23 s.
	Interval time.Duration
	// BacklogInterval is how often when it is less and the queue has a backlog cap: clients
	// choose partitions by the backlogs then. Default 5 s.
	BacklogInterval time.Duration
	// DrainBuffer is how long after a change a partition can count as empty. Default
	// 15 s.
	DrainBuffer time.Duration
	// Cooldown is the least time between two changes of the number of partitions
	// that there are to be. Default 3 s.
	Cooldown time.Duration
}

// Root is the root partition of a queue.
type Root interface {
	background.Partition
	LearnCounts(*v1.PartitionCounts)
}

// Service serves all partitions of a node.
type Service struct {
	*background.Node
	options Options
	gauge   *prometheus.GaugeVec
}

// New returns the service of a node.
func New(n *background.Node, o Options) *Service {
	return &Service{Node: n, options: o, gauge: background.Metric(n, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "switchyard_matching_queue_partitions",
		Help: "Partitions of queues with managed scaling: read, write, target, shadow (the target in shadow mode). Only on the node that owns the root."}, []string{"namespace", "queue", "count"}))}
}

// Scale tells a root's scaler that the queue's row has changed, and starts it if necessary.
func (svc *Service) Scale(root Root, q *v1.StoredQueue) {
	if q.GetFrozenAt() != 0 {
		return
	}
	if !root.ID().IsRoot() {
		if set := queuerow.ScalingSettings(q, svc.options.Partitions); set.Mode == scaling.On && set.BacklogCap > 0 && !queuerow.Managed(q) {
			svc.loadRoot(root)
		}
		return
	}
	s := scalerOf(root).Load()
	if s == nil {
		if !queuerow.Managed(q) && queuerow.ScalingSettings(q, svc.options.Partitions).Mode == scaling.Off {
			return
		}
		s = &scaler{root: root, svc: svc, signal: make(chan struct{}, 1), missed: map[int32]int{}}
		if !scalerOf(root).CompareAndSwap(nil, s) {
			s = scalerOf(root).Load()
		} else {
			defer svc.Background(func(context.Context) { s.run(root.Alive()) })
		}
	}
	// The scaler reads the row itself: several that are on their way here could
	// overtake each other.
	s.news.Store(true)
	s.ring()
}

// rootLoadedAt is when a partition has last had its root loaded, by the monotonic clock.
type rootLoadedAt struct{ atomic.Int64 }

// loadRoot keeps the root in memory while another partition is used, because only the root collects the backlogs.
func (svc *Service) loadRoot(p background.Partition) {
	last := background.State[rootLoadedAt](p)
	at, now := last.Load(), svc.Monotonic()
	if (at == 0 || now-at >= int64(time.Minute)) && p.ID().Sticky == "" && last.CompareAndSwap(at, now) {
		svc.Background(func(ctx context.Context) { svc.LoadPartitions(ctx, []routing.Partition{p.ID().Sibling(0)}) })
	}
}

// CountAdds counts tasks that clients have added to the partition.
func (svc *Service) CountAdds(p background.Partition, n int) {
	if !p.ID().IsRoot() {
		if p.Counts().GetBacklogCap() > 0 {
			svc.loadRoot(p)
		}
		return
	}
	s := scalerOf(p).Load()
	if s == nil {
		return
	}
	sum := s.adds.Add(int64(n)) * int64(s.write.Load())
	if sum >= scaling.BatchSize {
		s.ring()
	}
}

// Status returns nil unless the partition is a root that manages its queue.
func Status(p background.Partition) *v1.QueueScalingStatus {
	if s := scalerOf(p).Load(); s != nil {
		return s.status.Load()
	}
	return nil
}

// Rounds returns how often a managing root has asked its partitions.
func Rounds(root background.Partition) int64 { return scalerOf(root).Load().rounds.Load() }

func scalerOf(p background.Partition) *atomic.Pointer[scaler] {
	return background.State[atomic.Pointer[scaler]](p)
}

// Hide removes the gauges of a queue.
func (svc *Service) Hide(q activity.Name) {
	svc.gauge.DeletePartialMatch(prometheus.Labels{"namespace": q.Namespace, "queue": q.Queue})
}

func (svc *Service) show(id routing.Partition, s *v1.QueueScalingStatus, c scaling.Counts) {
	if !svc.Activity.Shown(background.QueueOf(id)) { // A sum over queues would mean nothing.
		return
	}
	for name, n := range map[string]int32{"read": c.Read, "write": c.Write, "target": s.GetTarget(), "shadow": s.GetShadowTarget()} {
		svc.gauge.WithLabelValues(id.Namespace, id.Queue, name).Set(float64(n))
	}
}
