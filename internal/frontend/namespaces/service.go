package namespaces

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// readEvery is how often a node reads the quotas, and firstReadEvery the same until it has succeeded once.
	readEvery      = 500 * time.Millisecond
	firstReadEvery = 20 * time.Millisecond
	// readTime bounds one read.
	readTime = 5 * time.Second
	// firstReadWait is how long the first requests to a node wait until it knows the quotas. After that they pass, so
	// that the loss of one bucket does not stop all namespaces.
	firstReadWait = time.Second
)

// Service implements v1.NamespaceServiceServer for requests that the frontend has checked, and prometheus.Collector.
// It is safe for concurrent use.
type Service struct {
	v1.UnimplementedNamespaceServiceServer

	logger *slog.Logger
	router *router.Router
	queues *fanout.Queues
	began  time.Time

	reading  sync.Mutex
	tenants  atomic.Pointer[map[string]*tenant] // a map never changes
	known    context.Context                    // ends when requests no longer wait for the first read
	setKnown context.CancelFunc

	mu      sync.Mutex
	ledgers map[string]*ledger // nil until Start

	ctx      context.Context
	cancel   context.CancelFunc
	stopping sync.Mutex // keeps goroutines from starting while Stop waits
	running  sync.WaitGroup
}

// New returns the service of a node.
func New(logger *slog.Logger) *Service {
	s := &Service{logger: logger, began: time.Now()}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.known, s.setKnown = context.WithCancel(s.ctx)
	return s
}

// Register adds the functions of this package to the registry of the node's store.
func (s *Service) Register(r *storage.Registry) {
	r.RegisterVersioned(fnSwap, swap, known)
	r.RegisterRead(fnReport, s.answer)
}

// Start begins to follow the quotas in the store. It must be called before the node serves requests.
func (s *Service) Start(r *router.Router, q *fanout.Queues) {
	s.mu.Lock()
	s.router, s.queues, s.ledgers = r, q, map[string]*ledger{}
	s.mu.Unlock()
	s.background(func() {
		for s.ctx.Err() == nil {
			pause := readEvery
			if s.read(s.ctx); s.tenants.Load() == nil {
				pause = firstReadEvery
			}
			s.dropIdleLedgers()
			pace.Sleep(s.ctx, cadence.Until(pause))
		}
	})
}

// Stop ends all goroutines of the service.
func (s *Service) Stop() {
	s.stopping.Lock()
	s.cancel()
	s.stopping.Unlock()
	s.running.Wait()
}

func (s *Service) background(fn func()) {
	s.stopping.Lock()
	defer s.stopping.Unlock()
	if s.ctx.Err() == nil {
		s.running.Go(fn)
	}
}

func (s *Service) now() time.Duration { return time.Since(s.began) }

// read takes over the quotas that are in the store. If it cannot, the old ones stay.
func (s *Service) read(ctx context.Context) {
	s.reading.Lock()
	defer s.reading.Unlock()
	ctx, cancel := context.WithTimeout(ctx, readTime)
	defer cancel()
	all, err := s.list(ctx, s.router.Polling(s.bucket(), router.CallRO))
	if err != nil {
		s.logger.Debug("cannot read the quotas of namespaces", "err", err)
		return
	}
	tenants := make(map[string]*tenant, len(all))
	for _, n := range all {
		limits := amountsOf(n.GetQuotas())
		t := s.all()[n.GetName()]
		if t == nil {
			t = newTenant(s, n.GetName(), limits)
		}
		t.setLimits(limits)
		tenants[n.GetName()] = t
	}
	for name, t := range s.all() {
		if tenants[name] == nil {
			t.retire()
		}
	}
	s.tenants.Store(&tenants)
	s.setKnown()
}

func (s *Service) all() map[string]*tenant {
	if m := s.tenants.Load(); m != nil {
		return *m
	}
	return nil
}

// tenant returns nil for a namespace that has not been created.
func (s *Service) tenant(name string) *tenant {
	if s.tenants.Load() == nil && s.known.Err() == nil {
		pace.Sleep(s.known, firstReadWait)
		s.setKnown()
	}
	return s.all()[name]
}

func (s *Service) QueueQuota(namespace string, r quota.Resource) (limit int64, refuse func() error) {
	t := s.tenant(namespace)
	if t == nil {
		return quota.Unlimited, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := &quota.Refusal{Resource: r, Limit: t.holder.Limits()[r]}
	return f.Limit, func() error { return t.refuse(f) }
}

func field(r quota.Resource) protoreflect.FieldDescriptor {
	return (*v1.Resources)(nil).ProtoReflect().Descriptor().Fields().ByTextName(r.String())
}

func amountsOf(m *v1.Resources) (a quota.Amounts) {
	for r := range quota.Resources {
		if a[r] = quota.Unlimited; m.ProtoReflect().Has(field(r)) {
			a[r] = m.ProtoReflect().Get(field(r)).Int()
		}
	}
	return a
}

func resourcesOf(a quota.Amounts) *v1.Resources {
	m := &v1.Resources{}
	for r := range quota.Resources {
		if a[r] != quota.Unlimited {
			m.ProtoReflect().Set(field(r), protoreflect.ValueOfInt64(a[r]))
		}
	}
	return m
}

func (s *Service) CreateNamespace(ctx context.Context, req *v1.CreateNamespaceRequest) (*v1.CreateNamespaceResponse, error) {
	n := &v1.Namespace{Name: req.GetNamespace(), Quotas: resourcesOf(amountsOf(req.GetQuotas())), CreatedAt: timestamppb.Now()}
	if ok, err := s.replace(ctx, n.Name, nil, n); err != nil {
		return nil, err
	} else if !ok {
		return nil, reason.New(codes.AlreadyExists, reason.NamespaceAlreadyExists, map[string]string{"namespace": n.Name}, "namespace %q already exists", n.Name)
	}
	return &v1.CreateNamespaceResponse{Namespace: n}, nil
}

func (s *Service) UpdateNamespace(ctx context.Context, req *v1.UpdateNamespaceRequest) (*v1.UpdateNamespaceResponse, error) {
	for {
		n, row, err := s.get(ctx, req.GetNamespace())
		if err != nil {
			return nil, err
		}
		limits, changes := amountsOf(n.GetQuotas()), amountsOf(req.GetQuotas())
		for r := range quota.Resources {
			if changes[r] != quota.Unlimited || slices.Contains(req.GetRemove().GetPaths(), r.String()) {
				limits[r] = changes[r]
			}
		}
		n.Quotas = resourcesOf(limits)
		if ok, err := s.replace(ctx, n.Name, row, n); err != nil {
			return nil, err
		} else if ok {
			return &v1.UpdateNamespaceResponse{Namespace: n}, nil
		}
	}
}

func (s *Service) DeleteNamespace(ctx context.Context, req *v1.DeleteNamespaceRequest) (*v1.DeleteNamespaceResponse, error) {
	for {
		n, row, err := s.get(ctx, req.GetNamespace())
		if err != nil {
			return nil, err
		}
		if u, err := s.queues.Usage(ctx, n.Name); cmp.Or(err, u.Outage) != nil {
			return nil, cmp.Or(err, u.Outage)
		} else if u.Queues > 0 {
			return nil, reason.New(codes.FailedPrecondition, reason.NamespaceNotEmpty, map[string]string{"namespace": n.Name},
				"namespace %q still has queues; delete them first", n.Name)
		}
		if ok, err := s.replace(ctx, n.Name, row, nil); err != nil {
			return nil, err
		} else if ok {
			return &v1.DeleteNamespaceResponse{}, nil
		}
	}
}

func (s *Service) ListNamespaces(ctx context.Context, _ *v1.ListNamespacesRequest) (*v1.ListNamespacesResponse, error) {
	all, err := s.list(ctx, router.CallMR)
	if err != nil {
		return nil, err
	}
	return &v1.ListNamespacesResponse{Namespaces: all}, nil
}

func (s *Service) DescribeNamespace(ctx context.Context, req *v1.DescribeNamespaceRequest) (*v1.DescribeNamespaceResponse, error) {
	n, _, err := s.get(ctx, req.GetNamespace())
	if err != nil {
		return nil, err
	}
	g, err := s.send(ctx, n.Name, &quota.Report{})
	if err == nil {
		err = s.count(ctx, n.Name, &g.Usage)
	}
	if err == nil {
		g.Usage[quota.Schedules], err = s.queues.MostSchedules(ctx, n.Name)
	}
	if err != nil {
		return nil, err
	}
	return &v1.DescribeNamespaceResponse{Namespace: n, Usage: resourcesOf(g.Usage)}, nil
}
