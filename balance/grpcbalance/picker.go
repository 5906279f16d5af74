package grpcbalance

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc/balancer"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

const (
	// tries is how many endpoints without a connection a pick passes over.
	tries = 8
	// maxAvoided is how many endpoints that refused the request a pick keeps away from.
	maxAvoided = 4
)

type picker struct{ lb *lb }

func (p *picker) Pick(info balancer.PickInfo) (balancer.PickResult, error) {
	b := p.lb
	attempt := retry.AttemptOf(info.Ctx)
	if err := b.failing.Load(); err != nil {
		if attempt != nil {
			attempt.NoEndpoints()
		}
		return balancer.PickResult{}, *err
	}
	connected := b.ready.Load() > 0
	if !connected && !b.aperture.Load() {
		return balancer.PickResult{}, balancer.ErrNoSubConnAvailable // all are connecting
	}
	// Endpoints that have refused this request, and below those without a connection. The array has room
	// for both, so that a pick allocates nothing.
	core := b.core.Load()
	var avoid [maxAvoided + tries]*balance.Node
	n := 0
	if attempt != nil {
		for _, x := range attempt.Avoid {
			if node, ok := x.(*balance.Node); ok && n < maxAvoided {
				avoid[n] = node
				n++
			}
		}
	}
	for try := range tries {
		pick, err := core.PickAvoiding(avoid[:n])
		if err != nil {
			if attempt != nil {
				attempt.NoEndpoints()
			}
			if errors.Is(err, balance.ErrNoEndpoints) {
				err = fmt.Errorf("%w for %s", errNoEndpoints, b.target)
			}
			return balancer.PickResult{}, err
		}
		e := pick.Value().(*entry)
		l := e.conn.Load()
		if l.ready.Load() {
			if attempt != nil {
				attempt.Chosen(pick.Node())
			}
			return balancer.PickResult{SubConn: l.sc, Done: done(info.Ctx, pick, attempt)}, nil
		}
		// The balancer does not know that gRPC has lost this connection. The request must not count
		// against the endpoint.
		pick.Done(balance.Ignored)
		if pick.Spare() {
			// The request waits for one connection: this one, unless an earlier try has started one.
			if try == 0 {
				e.wanted.Store(true)
				e.connect()
			}
			break
		}
		e.connect()
		if !connected {
			break
		}
		avoid[n] = pick.Node()
		n++
	}
	// gRPC repeats this pick only when it gets a new picker.
	if connected {
		b.kick()
	}
	return balancer.PickResult{}, balancer.ErrNoSubConnAvailable
}

// request is a call in progress. A closure would cost an allocation per pick,
// so requests are reused, which is safe because gRPC reports each end once.
type request struct {
	ctx     context.Context
	pick    balance.Pick
	attempt *retry.Attempt
	done    func(balancer.DoneInfo) // the method finish
}

var requests sync.Pool

// done returns the function with which gRPC reports the end of a call.
func done(ctx context.Context, pick balance.Pick, attempt *retry.Attempt) func(balancer.DoneInfo) {
	r, ok := requests.Get().(*request)
	if !ok {
		r = &request{}
		r.done = r.finish
	}
	r.ctx, r.pick, r.attempt = ctx, pick, attempt
	return r.done
}

func (r *request) finish(info balancer.DoneInfo) {
	ctx, pick, attempt := r.ctx, r.pick, r.attempt
	*r = request{done: r.done}
	requests.Put(r)
	if attempt != nil && info.Err != nil && !info.BytesSent {
		attempt.NotSent()
	}
	pick.Done(outcomeOf(ctx, info))
}
