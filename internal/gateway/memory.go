package gateway

import (
	"context"
	"net"
	"path"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/audit"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
	"github.com/switchyard-dev/switchyard/internal/net/budget"
	"github.com/switchyard-dev/switchyard/internal/net/budget/weigh"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/net/port"
)

// countWaste counts a call that handled n bytes against its client, if err says that it should not have been made. A store that is
// busy or has failed is no reason to slow a client down. Refusals for lack of memory are counted where they are made.
func countWaste(ctx context.Context, err error, n int) {
	if err == nil {
		return
	}
	e := reason.From(err)
	if audit.Refusal(err) || e.Code() == codes.InvalidArgument || e.Reason() == reason.QuotaExceeded {
		OriginOf(ctx).Account.Waste(n)
	}
}

// HealthBytes limits the requests of health checks, which anybody may send.
const HealthBytes = 1 << 10

// scalerBytes limits the requests of KEDA. They are read before their caller is known, because they may contain its key.
const scalerBytes = 16 << 10

// pollBytes limits the request of a poll. A poll holds its memory while it waits, so padded ones could use up the budget.
func pollBytes(l *api.Limits) int {
	return min(l.RequestBytes, 2<<10+2*(l.NameBytes+l.IdentityBytes)+api.MaxPollKindBytes+4*api.MaxPollKinds+api.PollCompleteBytes)
}

// cost says how the calls of a method count against the memory budget.
type cost struct {
	limits   api.Limits
	request  *weigh.Shape
	response int // see method.Method.Reserve
	name     string
	lingers  bool
}

// costOf returns the cost of a registered method by its full name, "/service/method".
func costOf(name string, limits api.Limits) *cost {
	c := &cost{name: name, limits: limits, request: weigh.ShapeOf(method.Descriptor(name).Input())}
	m := method.Named(name)
	if m != nil {
		c.response = m.ResponseBytes(&limits)
		c.lingers = lingers(m)
	}
	switch {
	case isHealth(name):
		c.limits.RequestBytes = HealthBytes
	case isScaler(name):
		c.limits.RequestBytes = scalerBytes
		c.response = method.Named(v1.QueueService_ExplainQueue_FullMethodName).ResponseBytes(&limits) // The scaler calls it.
	case m == nil || !m.InFrontend():
		// The lists in operators' calls are not batches of tasks, so a low limit for those must not affect them.
		c.limits.BatchItems = max(limits.BatchItems, api.DefaultLimits().BatchItems)
	case m.Is(method.Poll):
		c.limits.RequestBytes = pollBytes(&limits)
	}
	return c
}

func isHealth(method string) bool { return strings.HasPrefix(method, "/grpc.health.") }

func isScaler(method string) bool { return strings.HasPrefix(method, "/externalscaler.") }

// screen refuses a caller without a valid credential, whose request is not worth reading. The frontend checks the rights of the
// others, because it needs the request for that.
func (g Gate) screen(ctx context.Context, method string) error {
	_, err := g.Identify(ctx)
	if audit.Refusal(err) {
		g.AuditCall(ctx, nil, method, nil)(err)
		if refused := OriginOf(ctx).Listener.Refused; refused != nil {
			refused(ctx)
		}
	}
	return err
}

// knows admits a caller who can be identified without a lookup.
func (g Gate) knows(ctx context.Context) bool {
	if g.Keys != nil && !g.Keys.HasRead() {
		return false
	}
	from := OriginOf(ctx)
	id, err := g.recognize(ctx, from, false)
	if err == nil {
		from.trust(id)
	}
	return err == nil
}

// mayWait reports whether the gate may have to ask the store or the issuer about a caller whom it does not know.
func (g Gate) mayWait(ctx context.Context) bool {
	secret, _ := bearer(ctx)
	return !g.Keys.HasRead() || g.isToken(secret) || claimedKey(ctx) != ""
}

// lingers reports whether the calls of a method can hold much memory for long. Polls are small, and end the waits of the others.
func lingers(m *method.Method) bool { return m.Is(method.Waits) && !m.Is(method.Poll) }

// admitWork holds the memory for a request, or returns why it must not be decoded.
func admitWork(a *budget.Account, w weigh.Weight, lingers bool) (reservation budget.Reservation, err error) {
	if err := w.Check(); err != nil {
		return reservation, err
	}
	if lingers {
		reservation, err = a.Linger(w.Bytes())
	} else {
		reservation, err = a.Work(w.Bytes())
	}
	if err != nil {
		a.Waste(w.Bytes())
	}
	return reservation, err
}

// linkMeter counts the memory of a connection of package link.
type linkMeter struct {
	*port.Conn
	gate Gate
}

func (g Gate) meterLink(c net.Conn) link.Meter { return linkMeter{c.(*port.Conn), g} }

func (m linkMeter) Receive(ctx context.Context, method string, n int) (func(), error) {
	if err := m.gate.screen(ctx, path.Base(method)); err != nil {
		countWaste(ctx, err, n)
		return nil, err
	}
	reservation, err := m.Account().Receive(n)
	return reservation.Release, err
}

func (m linkMeter) Keep(n int) func() {
	reservation := m.Account().Keep(n)
	return reservation.Release
}

func (m linkMeter) Waste(n int) { m.Account().Waste(n) }
