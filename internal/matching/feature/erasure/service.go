package erasure

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/erasurerow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// lookEvery is how often a node looks whether it has become the driver, and searchEvery how often the driver looks for erasures
	// that it has not started itself.
	lookEvery, searchEvery = time.Second, 30 * time.Second
	// A namespace has at most so many erasures that have not ended, and remembers so many in all.
	maxUnfinished, maxKept = 100, 1000
)

// Service serves all partitions of a node, and drives the erasures while that owns erasurerow.Home.
type Service struct {
	*background.Node
	dependents *dependencies.Service
	runs       *steps.Service
	table      erasurerow.Table

	// starting keeps a search from finding a dry run before its job has the filter.
	starting background.Lock
	mu       sync.Mutex
	jobs     map[erasurerow.Name]bool

	erased     prometheus.Counter
	unfinished prometheus.Gauge
}

// New returns the service of a node.
func New(n *background.Node, d *dependencies.Service, runs *steps.Service) *Service {
	return &Service{
		Node: n, dependents: d, runs: runs, table: erasurerow.Table{Store: n.Queues}, jobs: map[erasurerow.Name]bool{},
		erased: background.Metric(n, prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_erased_tasks_total",
			Help: "Tasks that erasures have removed in the partitions of this node."})),
		unfinished: background.Metric(n, prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_erasures_unfinished",
			Help: "Erasures and their dry runs that have not ended, on the node that drives them."})),
	}
}

// ChangeErasure starts or stops an erasure. Repeating a request is safe.
func (svc *Service) ChangeErasure(ctx context.Context, req *v1.ChangeErasureRequest) (*v1.ChangeErasureResponse, error) {
	if !svc.Owns(erasurerow.Home) {
		return nil, background.ErrNotOwned
	}
	var stored *v1.StoredErasure
	err := svc.starting.Do(ctx, func() (err error) {
		if stop := req.GetStop(); stop != nil {
			stored, err = svc.stop(ctx, erasurerow.Name{Namespace: stop.GetNamespace(), ID: stop.GetId()})
		} else {
			stored, err = svc.start(ctx, req.GetStart(), req.GetStartedBy())
		}
		if e := stored.GetErasure(); err == nil && e.GetEndedAt() == nil {
			svc.drive(erasurerow.NameOf(e), req.GetStart())
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &v1.ChangeErasureResponse{Erasure: convert.ShowErasure(stored.GetErasure())}, nil
}

func (svc *Service) start(ctx context.Context, req *v1.EraseTasksRequest, by string) (*v1.StoredErasure, error) {
	name := erasurerow.Name{Namespace: req.GetNamespace(), ID: req.GetErasureId()}
	digest := audit.Digest(req)
	return svc.table.Edit(ctx, name, func(s *v1.StoredErasure) (*v1.StoredErasure, error) {
		if e := s.GetErasure(); e != nil {
			if e.GetDigest() != digest || e.GetDryRun() != req.GetDryRun() {
				return nil, reason.New(codes.AlreadyExists, reason.OperationExists, map[string]string{"erasure": name.ID},
					"erasure %q was started by a different request; choose another ID", name.ID)
			}
			return s, nil
		}
		// A mistyped name must not look like a customer without tasks.
		for _, queue := range req.GetQueues() {
			if _, err := svc.GetRow(ctx, name.Namespace, queue); err != nil {
				return nil, err
			}
		}
		s = &v1.StoredErasure{Erasure: &v1.Erasure{
			Id: name.ID, Namespace: name.Namespace, State: v1.ErasureState_ERASURE_STATE_RUNNING, DryRun: req.GetDryRun(),
			HistoryOnly: req.GetHistoryOnly(), Digest: digest, StartedBy: by, StartedAt: convert.Timestamp(svc.Now()),
		}}
		// A dry run that checks an erasure must not put its filter back on the disks.
		if !req.GetDryRun() {
			s.Request = req
		}
		return s, svc.makeRoom(ctx, name.Namespace)
	})
}

// makeRoom forgets the oldest dry runs and then the oldest erasures of a namespace that has too many.
func (svc *Service) makeRoom(ctx context.Context, namespace string) error {
	all, err := svc.table.List(ctx, namespace)
	ended := slices.DeleteFunc(slices.Clone(all), func(e *v1.Erasure) bool { return e.GetEndedAt() == nil })
	if len(all)-len(ended) >= maxUnfinished {
		return reason.New(codes.FailedPrecondition, reason.TooManyOperations, nil,
			"namespace %q has %d erasures that have not ended, which is its limit; wait for one to end, or stop one", namespace, maxUnfinished)
	}
	if err != nil || len(all) < maxKept {
		return err
	}
	// The newest dry runs stay, because their callers may have yet to read them.
	slices.Reverse(ended)
	oldest := max(slices.IndexFunc(ended[:len(ended)-maxUnfinished], (*v1.Erasure).GetDryRun), 0)
	return svc.table.Forget(ctx, ended[oldest])
}

func (svc *Service) stop(ctx context.Context, name erasurerow.Name) (*v1.StoredErasure, error) {
	return svc.table.Edit(ctx, name, func(s *v1.StoredErasure) (*v1.StoredErasure, error) {
		if s == nil {
			return nil, apierr.ErasureNotFound(name.ID)
		}
		if s.GetErasure().GetEndedAt() == nil {
			s.Erasure.State = v1.ErasureState_ERASURE_STATE_STOPPING
			s.Request = nil
		}
		return s, nil
	})
}

// drive starts the job of an erasure, unless it has one. request may be nil.
func (svc *Service) drive(name erasurerow.Name, request *v1.EraseTasksRequest) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if svc.jobs[name] {
		return
	}
	svc.jobs[name] = true
	svc.unfinished.Inc()
	svc.Background(func(ctx context.Context) {
		defer func() {
			svc.mu.Lock()
			defer svc.mu.Unlock()
			delete(svc.jobs, name)
			svc.unfinished.Dec()
		}()
		(&job{svc: svc, name: name, request: request}).run(ctx)
	})
}

// WatchErasures goes on with the erasures that another node has left, or that a restore has brought, until ctx ends.
func (svc *Service) WatchErasures(ctx context.Context) {
	var next int64
	for pace.Sleep(ctx, cadence.Until(lookEvery)) {
		if svc.Level.Level() < feature.Sixth || !svc.Owns(erasurerow.Home) {
			next = 0
		} else if svc.Monotonic() >= next && svc.starting.Do(ctx, func() error { return svc.resume(ctx) }) == nil {
			next = svc.Monotonic() + int64(searchEvery)
		}
	}
}

func (svc *Service) resume(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, background.StoreTimeout)
	defer cancel()
	names, err := svc.table.Unfinished(ctx)
	for _, name := range names {
		svc.drive(name, nil)
	}
	return err
}
