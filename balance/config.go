package balance

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// LoadMetric determines which endpoint counts as least loaded.
type LoadMetric uint8

const (
	// LeastLoaded is the number of outstanding requests from this balancer.
	LeastLoaded LoadMetric = iota
	// PeakEWMA is the recent latency multiplied by the number of outstanding
	// requests plus one. The latency rises immediately after a slow answer and
	// then decays. Do not use it for long polls, which are not a sign of a slow
	// server.
	PeakEWMA
)

func (m LoadMetric) String() string {
	if int(m) >= len(metrics) {
		return fmt.Sprintf("LoadMetric(%d)", uint8(m))
	}
	return metrics[m].name()
}

// PanicMode is the number of draws that Pick makes to find an open endpoint.
// After that, it uses the next draw regardless of health. With two choices per
// draw and a share u of unhealthy endpoints, this happens with probability
// u^(2·mode). An endpoint that fails its pings is used only if none is open.
type PanicMode int

const (
	// PanicDefault is PanicAt50Percent.
	PanicDefault PanicMode = 0
	// PanicAt10Percent and the following modes are named after the share of
	// unhealthy endpoints at which about one pick in a hundred ignores health.
	PanicAt10Percent PanicMode = 1
	PanicAt30Percent PanicMode = 2
	PanicAt40Percent PanicMode = 3
	PanicAt50Percent PanicMode = 4
	PanicAtMajority  PanicMode = 5
	// PanicAlways ignores health completely.
	PanicAlways PanicMode = -1
)

// Config has the settings of a Balancer. Start with [DefaultConfig]. The zero value selects
// power of two choices and LeastLoaded, and uses no health information except for
// Node.SetStatus.
type Config struct {
	// Name identifies the balancer in metrics and in the Registry.
	Name string
	// Policy is P2C, Heap, RoundRobin or Aperture. The default is P2C.
	Policy Policy
	// Load is the load metric. RoundRobin does not use it, and Heap supports
	// only LeastLoaded.
	Load LoadMetric
	// Decay is the time in which PeakEWMA reduces the influence of a latency to
	// 1/e. It is 1 ms to 1 h. The default is 10 s, or Smooth with the Aperture
	// policy.
	Decay time.Duration
	// SuccessBias includes recent failures in the load, so that an endpoint
	// that fails fast does not look good. The load is multiplied by the
	// expected number of attempts until one succeeds, to the power of
	// SuccessBias. 0 turns this off. Use 1 with LeastLoaded and 2 with
	// PeakEWMA. The maximum is 4.
	SuccessBias float64
	// Panic is the panic mode. RoundRobin always makes 5 draws, and Heap needs
	// none.
	Panic PanicMode
	// Accrual creates the failure policy of each endpoint, for example
	// DefaultFailureAccrual. By default there is none.
	Accrual NewFailurePolicy
	// FailFast, if not nil, ejects an endpoint for some time after an
	// Unreachable outcome. It has no effect while there is only one address.
	FailFast *FailFast
	// Ping, if not nil, avoids endpoints that do not answer pings.
	Ping *Ping
	// Probation is how long an endpoint that Update no longer lists stays in
	// use, as a protection against faulty service discovery. It is removed
	// earlier if it is no longer Open. The range is 0 to 24 h, and the default
	// of 0 removes endpoints immediately.
	Probation time.Duration
	// ConnectLimit, if not nil, limits how many connections are being opened at
	// the same time. The code that opens them applies it, as package httpclient
	// does; the balancer includes it in Stats.
	ConnectLimit *ConnectLimit
	// Connections, if not nil, is asked to open and release connections.
	Connections Connections
	// Clock and Rand default to SystemClock and SystemRand.
	Clock Clock
	Rand  Rand
	// Registry, if not nil, lists the balancer until it is closed.
	Registry *Registry

	// ReadsDecay makes PeakEWMA behave as in Finagle, where looking at an endpoint counts as an
	// observation and takes weight from the next answer.
	//
	// Deprecated: Leave it unset, so that an answer counts by the time since the last one.
	ReadsDecay bool

	// These hooks are optional. They are never called concurrently, must return
	// quickly, and must not call the balancer. OnAdd and OnRemove are called
	// during Update, and OnRemove also at the end of a probation. OnDrained is
	// called when a removed endpoint has finished its last request, so that its
	// connection can be closed.
	OnAdd, OnRemove, OnDrained func(*Node)

	preset bool // it began as DefaultConfig
}

// Policy determines how endpoints are selected: P2C, Heap, RoundRobin or
// Aperture.
type Policy interface {
	// Name returns the name of the policy in metrics and configurations.
	Name() string
	check() error
}

// P2C draws two random endpoints and selects the one with the better status,
// then the lower load. It respects weights, and its cost does not depend on the
// number of endpoints.
type P2C struct {
	// WeightClasses shares requests among groups of equal weight first and then within the group,
	// as Finagle does.
	//
	// Deprecated: Leave it unset, so that endpoints are drawn by weight.
	WeightClasses bool
}

// Heap selects the endpoint with the fewest outstanding requests, at random
// among equals. Different weights are handled by weight classes.
type Heap struct{}

// RoundRobin uses the open endpoints in turn. Different weights are handled by
// weight classes.
type RoundRobin struct{}

// Aperture uses only some of the endpoints, so that many clients and many
// servers do not all have to be connected with each other. Among these
// endpoints, it works like P2C.
//
// If Peer is set, or SetPeer is called, the aperture is deterministic: the
// clients divide the endpoints so that each endpoint is covered equally.
// Otherwise it is random: a window of endpoints that grows and shrinks with the
// load.
type Aperture struct {
	// Min is the minimum number of endpoints. The default is 1 for the random
	// aperture and 12 for the deterministic one. With fewer than 4, P2C works
	// poorly.
	Min int
	// Low and High are numbers of outstanding requests per endpoint. The
	// aperture shrinks at Low and grows at High. The defaults are 0.875 and
	// 1.125. They must satisfy 0 < Low < High.
	Low, High float64
	// Smooth is the time over which the load is averaged. The default is 15 s.
	// A negative value turns averaging off.
	Smooth time.Duration
	// Peer is the position of this client among all clients that use the same
	// endpoints.
	Peer Peer
	// KeepOrder keeps the endpoints in the given order, which must be the same
	// in every client. By default they are ordered by a hash of their identity.
	KeepOrder bool
	// Idle is how long an endpoint outside the aperture keeps an unused
	// connection. The default is 150 s. With a negative value, connections are
	// never released.
	Idle time.Duration
	// Lazy opens connections with the first request. By default, Connections is
	// asked to connect as soon as an endpoint enters the aperture.
	Lazy bool

	// Fixed keeps the deterministic aperture from growing with the load, as in Finagle.
	//
	// Deprecated: Set High to a load that is never reached.
	Fixed bool
	// ForgetSize lets the random aperture start again at Min whenever it is rebuilt, as in Finagle.
	//
	// Deprecated: Leave it unset, so that the aperture keeps the size that it has learned.
	ForgetSize bool
}

// Peer is the position of a client: number ID out of Total, starting at 0. The
// zero value means that it is unknown.
type Peer struct{ ID, Total int }

func (p Peer) known() bool { return p.Total > 0 }

func (p Peer) check() error {
	switch {
	case p == Peer{}:
		return nil
	case p.Total < 1:
		return fmt.Errorf("balance: peer total is %d; it must be at least 1", p.Total)
	case p.ID < 0 || p.ID >= p.Total:
		return fmt.Errorf("balance: peer id is %d; it must be between 0 and %d", p.ID, p.Total-1)
	}
	return nil
}

func (P2C) Name() string        { return "p2c" }
func (Heap) Name() string       { return "heap" }
func (RoundRobin) Name() string { return "round_robin" }
func (Aperture) Name() string   { return "aperture" }

func (P2C) check() error        { return nil }
func (Heap) check() error       { return nil }
func (RoundRobin) check() error { return nil }

func (a Aperture) check() error {
	a = a.withDefaults()
	switch {
	case a.Min < 0:
		return fmt.Errorf("balance: aperture min is %d; it must not be negative", a.Min)
	case !(a.Low > 0) || !(a.High > a.Low) || math.IsInf(a.High, 0):
		return fmt.Errorf("balance: aperture load band is %v to %v; it needs 0 < low < high", a.Low, a.High)
	case a.Smooth > time.Hour:
		return fmt.Errorf("balance: aperture smooth is %v; it must not be more than 1h", a.Smooth)
	}
	return a.Peer.check()
}

func (a Aperture) withDefaults() Aperture {
	if a.Low == 0 {
		a.Low = 0.875
	}
	if a.High == 0 {
		a.High = 1.125
	}
	if a.Smooth == 0 {
		a.Smooth = 15 * time.Second
	}
	a.Smooth = max(a.Smooth, 0)
	if a.Idle == 0 {
		a.Idle = 150 * time.Second
	}
	return a
}

// withDefaults fills what is not set.
func (c Config) withDefaults() Config {
	switch p := c.Policy.(type) {
	case nil:
		c.Policy = P2C{}
	case Aperture:
		p = p.withDefaults()
		c.Policy = p
		if c.Decay == 0 {
			c.Decay = max(p.Smooth, time.Millisecond)
		}
	}
	if c.Decay == 0 {
		c.Decay = 10 * time.Second
	}
	if c.Panic == PanicDefault {
		c.Panic = PanicAt50Percent
	}
	if c.FailFast != nil {
		f := c.FailFast.withDefaults()
		c.FailFast = &f
	}
	if c.Ping != nil {
		c.Ping = new(c.Ping.withDefaults())
	}
	if c.Clock == nil {
		c.Clock = SystemClock
	}
	if c.Rand == nil {
		c.Rand = SystemRand
	}
	return c
}

// Check returns an error that names the first field that is out of range, or
// nil.
func (c Config) Check() error {
	c = c.withDefaults()
	switch c.Policy.(type) {
	case Heap:
		if c.Load != LeastLoaded {
			return errors.New("balance: the heap policy supports only the least loaded metric")
		}
	}
	if err := c.Policy.check(); err != nil {
		return err
	}
	switch {
	case int(c.Load) >= len(metrics):
		return fmt.Errorf("balance: load metric %d does not exist", c.Load)
	case c.Decay < time.Millisecond || c.Decay > time.Hour:
		return fmt.Errorf("balance: decay is %v; it must be between 1ms and 1h", c.Decay)
	case !(c.SuccessBias >= 0 && c.SuccessBias <= 4):
		return fmt.Errorf("balance: success bias is %v; it must be between 0 and 4", c.SuccessBias)
	case c.Panic < PanicAlways || c.Panic > PanicAtMajority:
		return fmt.Errorf("balance: panic mode is %d; it must be between %d and %d", c.Panic, PanicAlways, PanicAtMajority)
	case c.ConnectLimit != nil && c.ConnectLimit.slots == nil:
		return errors.New("balance: the connect limit must be created with NewConnectLimit")
	case c.Probation < 0 || c.Probation > 24*time.Hour:
		return fmt.Errorf("balance: probation is %v; it must be between 0 and 24h", c.Probation)
	}
	if c.Ping != nil {
		if err := c.Ping.check(); err != nil {
			return err
		}
	}
	if c.FailFast != nil {
		if err := c.FailFast.check(); err != nil {
			return err
		}
	}
	return nil
}
