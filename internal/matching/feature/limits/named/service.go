package named

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/arbiter"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/limitrow"
)

// writeTime bounds a write. Its grants are of no use to anybody by then.
const writeTime = 5 * time.Second

// Service serves the limits that a node owns.
type Service struct {
	*background.Node
	configs configs
	// creating keeps two new limits from taking the last place in a namespace.
	creating background.Lock

	mu     sync.Mutex
	limits map[name]*limit
	// upkeep says that its goroutine runs, which it does only while there are limits in memory.
	upkeep bool
}

// New returns the service of a node.
func New(n *background.Node) *Service {
	svc := &Service{Node: n, limits: map[name]*limit{}}
	background.Metric(n, collector{svc})
	return svc
}

func (svc *Service) enter(n name) *limit {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	l := svc.limits[n]
	if l == nil {
		l = &limit{name: n, usedAt: svc.Monotonic()}
		svc.limits[n] = l
	}
	if !svc.upkeep {
		svc.upkeep = true
		svc.Background(svc.keepUp)
	}
	return l
}

// leave takes a limit out of memory. The calls that still have it fail.
func (svc *Service) leave(l *limit, why error) {
	l.mu.Lock()
	l.failure = why
	l.mu.Unlock()
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if svc.limits[l.name] == l {
		delete(svc.limits, l.name)
	}
}

func (svc *Service) inMemory() []*limit {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return slices.Collect(maps.Values(svc.limits))
}

// CallLimit asks the owner of a limit for a partition. It returns nil after an error, and the partition then asks again.
func (svc *Service) CallLimit(ctx context.Context, ask *v1.AskLimitRequest) *v1.AskLimitResponse {
	ctx, cancel := context.WithTimeout(ctx, allowance.LoanTime)
	defer cancel()
	var answer *v1.AskLimitResponse
	peer, _, err := svc.Peers.Owner(limitrow.Home(ask.GetNamespace()))
	if err == nil {
		answer, err = peer.AskLimit(ctx, ask)
	}
	svc.Forwarded("ask_limit", len(answer.GetGrants()) > 0, err)
	if err != nil {
		return nil
	}
	return answer
}

// AskLimit answers a partition.
func (svc *Service) AskLimit(ctx context.Context, ask *v1.AskLimitRequest) (answer *v1.AskLimitResponse, err error) {
	n := name{namespace: ask.GetNamespace(), limit: ask.GetLimit()}
	if n.limit == "" {
		n.queue = ask.GetAsker().GetQueue()
	}
	l, err := svc.get(ctx, n)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.awaited = true
	l.mu.Unlock()
	var store bool
	change, err := l.apply(true, func() bool {
		answer, store = l.arbiter.Ask(svc.Monotonic(), ask)
		return store
	})
	// An answer without grants promises nothing.
	if store && change != 0 {
		err = l.writing.Do(ctx, func() error { return svc.store(l, change) })
	}
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// ChangeLimit carries out a change that the frontend has checked.
func (svc *Service) ChangeLimit(ctx context.Context, req *v1.ChangeLimitRequest) (*v1.ChangeLimitResponse, error) {
	if req.GetForgetUsers() {
		return &v1.ChangeLimitResponse{}, svc.forgetUsers(req.GetNamespace())
	}
	l, err := svc.get(ctx, name{req.GetNamespace(), req.GetName(), req.GetQueue()})
	if err != nil {
		return nil, err
	}
	resp := &v1.ChangeLimitResponse{}
	run := func() error {
		return svc.change(ctx, l, req.GetPut() == nil, func() bool {
			resp.Previous = l.public.GetConfig()
			resp.Changed = svc.edit(l, req)
			resp.Limit = svc.describe(l)
			return resp.Changed
		})
	}
	if req.GetPut() == nil {
		err = run()
	} else {
		err = svc.creating.Do(ctx, func() error { return svc.withRoom(ctx, l, run) })
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// withRoom runs fn unless the limit is new, and its namespace has as many as it may.
func (svc *Service) withRoom(ctx context.Context, l *limit, fn func() error) error {
	names, err := svc.table(l).Names(ctx)
	if err != nil {
		return err
	}
	if len(names) >= api.MaxLimits && !slices.Contains(names, l.limit) {
		return reason.New(codes.ResourceExhausted, reason.QuotaExceeded, nil, "namespace %q has %d limits, which is the most; delete one", l.namespace, len(names))
	}
	return fn()
}

// edit reports whether it has changed the limit. It needs mu.
func (svc *Service) edit(l *limit, req *v1.ChangeLimitRequest) bool {
	now := svc.Monotonic()
	switch {
	case req.GetDelete():
		l.public = nil
		l.arbiter = nil
		return true
	case req.GetResume():
		return l.arbiter.Resume(now)
	case req.GetPut() == nil:
		return l.arbiter.Hold(now, time.Duration(req.GetHold()))
	case l.public != nil && proto.Equal(l.public.GetConfig(), req.GetPut()):
		return false
	}
	// The time is the version of the terms, so it has to change even if the clock has not.
	updatedAt := convert.Timestamp(max(svc.Now(), arbiter.VersionOf(l.public)+1))
	public := &v1.Limit{Namespace: l.namespace, Name: l.limit, Config: req.GetPut(), CreatedAt: updatedAt, UpdatedAt: updatedAt}
	if l.public == nil {
		l.arbiter = arbiter.New(now, public.Config, arbiter.VersionOf(public))
	} else {
		public.CreatedAt = l.public.GetCreatedAt()
		l.arbiter.Configure(now, public.Config, arbiter.VersionOf(public))
	}
	l.public = public
	return true
}

func (svc *Service) forgetUsers(namespace string) error {
	if !svc.Owns(limitrow.Home(namespace)) {
		return background.ErrNotOwned
	}
	for _, l := range svc.inMemory() {
		l.mu.Lock()
		if l.namespace == namespace && l.arbiter != nil {
			l.arbiter.ForgetUsers()
		}
		l.mu.Unlock()
	}
	return nil
}

// DescribeLimits returns limits with their status. It leaves out one that does not exist.
func (svc *Service) DescribeLimits(ctx context.Context, req *v1.DescribeLimitsRequest) (*v1.DescribeLimitsResponse, error) {
	names := []name{{req.GetNamespace(), req.GetName(), req.GetQueue()}}
	if req.GetName() == "" && req.GetQueue() == "" {
		stored, err := limitrow.Table{Store: svc.Queues, Namespace: req.GetNamespace()}.Names(ctx)
		if err != nil {
			return nil, err
		}
		names = nil
		for _, limit := range stored {
			names = append(names, name{namespace: req.GetNamespace(), limit: limit})
		}
	}
	resp := &v1.DescribeLimitsResponse{}
	for _, n := range names {
		l, err := svc.get(ctx, n)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		if public := svc.describe(l); public != nil {
			resp.Limits = append(resp.Limits, public)
		}
		l.mu.Unlock()
	}
	return resp, nil
}
