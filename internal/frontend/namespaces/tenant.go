package namespaces

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// admitTime bounds how long a request waits for the ledger.
	admitTime = 5 * time.Second
	// idleAfter is how long a node goes on reporting about a namespace that it no longer serves.
	idleAfter = 5 * time.Second
)

// tenant is a created namespace on this node.
type tenant struct {
	service *Service
	name    string
	short   chan struct{} // asks for a report at once
	refused [quota.Resources]atomic.Int64

	mu          sync.Mutex
	holder      *quota.Holder
	connections map[context.Context]bool
	answered    chan struct{} // closed and replaced after each report
	failure     error         // of the last report
	reporting   bool
	retired     bool
	used        time.Duration
	usage       *quota.Amounts // of the cluster; nil while this node does not report
	told        *quota.Amounts // the last usage from the real ledger
}

func newTenant(s *Service, name string, limits quota.Amounts) *tenant {
	return &tenant{
		service: s, name: name, short: make(chan struct{}, 1), answered: make(chan struct{}),
		holder: quota.NewHolder(rand.Uint64(), limits), connections: map[context.Context]bool{},
	}
}

func (t *tenant) setLimits(limits quota.Amounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder.SetLimits(limits)
}

// retire lets the last requests of a deleted namespace pass, and ends the reports.
func (t *tenant) retire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retired = true
	t.holder.SetLimits(amountsOf(nil))
	t.wake()
}

func (t *tenant) wake() {
	close(t.answered)
	t.answered = make(chan struct{})
}

// take is quota.Holder.Take, but waits for the ledger. conn, if not nil, ends with the connection of the request.
func (t *tenant) take(ctx, conn context.Context, d quota.Demand) (quota.Amounts, *quota.Refusal, error) {
	var timeout <-chan time.Time
	for {
		taken, refusal, answered := t.try(conn, d)
		if answered == nil {
			return taken, refusal, nil
		}
		if timeout == nil {
			timeout = time.After(admitTime)
		}
		select {
		case <-answered:
		case <-ctx.Done():
			return taken, nil, ctx.Err()
		case <-timeout:
			return taken, nil, t.undecided()
		}
	}
}

// try decides about a request, or asks for a report and returns what to wait for.
func (t *tenant) try(conn context.Context, d quota.Demand) (quota.Amounts, *quota.Refusal, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.used = t.service.now()
	if !t.reporting {
		t.reporting = true
		t.service.background(t.keepReporting)
	}
	if conn != nil && !t.connections[conn] {
		d.Fixed[quota.Connections] = 1
	}
	taken, refusal, wait := t.holder.Take(t.used, d)
	if wait {
		// Under the lock, so that the signal cannot arrive after the report that answers it.
		select {
		case t.short <- struct{}{}:
		default:
		}
		return taken, nil, t.answered
	}
	if taken[quota.Connections] > 0 {
		taken[quota.Connections] = 0 // the connection outlives the request
		t.connections[conn] = true
		context.AfterFunc(conn, func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			delete(t.connections, conn)
			t.holder.Release(quota.Amounts{quota.Connections: 1}, quota.Amounts{})
		})
	}
	return taken, refusal, nil
}

func (t *tenant) release(taken, stored quota.Amounts) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder.Release(taken, stored)
}

// keepReporting runs while the namespace is in use on this node.
func (t *tenant) keepReporting() {
	ctx := t.service.ctx
	for ctx.Err() == nil && t.stillUsed() {
		if !t.report(ctx) {
			pace.Sleep(ctx, quota.AskAgain)
		}
		select {
		case <-t.short:
		case <-time.After(quota.ReportEvery):
		case <-ctx.Done():
		}
	}
}

func (t *tenant) stillUsed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := t.service.now(); t.holder.Busy() {
		t.used = now
	} else if now-t.used > idleAfter {
		t.reporting, t.usage = false, nil
	}
	return t.reporting && !t.retired
}

// report sends one report, and returns whether the ledger has decided.
func (t *tenant) report(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, quota.CreditTime)
	defer cancel()
	t.mu.Lock()
	p := t.holder.Report(t.service.now())
	known := t.told
	t.mu.Unlock()

	var g *quota.Grant
	var err error
	alone := t.service.ledgerIsDown(t.name)
	if alone {
		g, err = t.service.grantAlone(t.name, &p, known)
	} else {
		g, err = t.service.send(ctx, t.name, &p)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failure = err; err == nil {
		t.holder.Granted(t.service.now(), &p, g)
		t.usage = &g.Usage
		if !alone {
			t.told = t.usage
		}
	}
	// Another report at once would give the credit back before the waiting requests have taken it. Those that are still
	// short ask again.
	select {
	case <-t.short:
	default:
	}
	t.wake()
	return err == nil && !g.Undecided
}

// undecided is the error of a request that has waited for the ledger in vain.
func (t *tenant) undecided() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if reason.Of(t.failure) == reason.NoMajority {
		return t.failure
	}
	return reason.New(codes.Unavailable, reason.NotReady, map[string]string{"namespace": t.name},
		"the quotas of namespace %q cannot be checked, because part of the store is unreachable; retry", t.name)
}

// refuse counts a refusal and returns its error.
func (t *tenant) refuse(f *quota.Refusal) error {
	t.refused[f.Resource].Add(1)
	meta := map[string]string{"namespace": t.name, "quota": f.Resource.String(), "limit": strconv.FormatInt(f.Limit, 10)}
	advice := "ask for a higher quota"
	if f.RetryAfter > 0 {
		meta[reason.RetryAfterKey] = f.RetryAfter.String()
		if advice = "retry in " + f.RetryAfter.String(); f.Resource.Stored() {
			advice = "process or purge tasks, including dead ones, and retry"
		}
		if f.Resource == quota.Bytes {
			advice += "; kept results and completed tasks count too: lower keep_completed_bytes to drop the tasks, " +
				"wait for the results' keep_result, or delete their queue"
		}
	}
	return reason.New(codes.ResourceExhausted, reason.QuotaExceeded, meta, "namespace %q would exceed its quota %s=%d; %s", t.name, f.Resource, f.Limit, advice)
}
