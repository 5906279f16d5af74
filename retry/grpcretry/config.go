package grpcretry

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/retry"
)

// Config has the settings of a Client. The zero value is suitable for unknown
// methods: it only retries requests that were refused or never sent, within the
// default budget.
type Config struct {
	// Budget limits the retries of all methods together. The default is
	// retry.DefaultBudget. Share the budget among connections to the same
	// servers.
	Budget *retry.Budget
	// Methods has the settings of individual methods. The key is a full method
	// name ("/shop.Catalog/Get"), a service ("/shop.Catalog/"), or "" for all
	// others. Only the most specific entry applies; nothing is inherited.
	Methods map[string]Method
	// Admission, if not nil, drops requests while the servers refuse most of
	// them.
	Admission *retry.AdmissionConfig
	// Observe, if not nil, returns the observer of a method. It is called with
	// the full method name when the method is first used.
	Observe func(method string) retry.Observer
	// Clock and Rand can be replaced in tests. Rand returns uniform numbers in
	// [0, 1). Pauses always take real time.
	Clock balance.Clock
	Rand  func() float64
}

// Method has the properties of a method, and determines how it is retried.
type Method struct {
	// Idempotent means that the method can be called twice without harm. Its
	// requests are then retried even if they may have been processed.
	Idempotent bool
	// Policy determines how often and when requests are retried. The default is
	// retry.DefaultPolicy. For a stream, Total limits its whole life, and
	// PerAttempt limits opening it and waiting for its first message.
	Policy *retry.Policy
	// MessageTimeout limits how long each SendMsg and RecvMsg of a stream waits
	// for the server, except where PerAttempt applies. The stream then fails with
	// DEADLINE_EXCEEDED. Time between these calls does not count. 0 means no limit.
	MessageTimeout time.Duration
	// Fraction, if not nil, returns the share of a successful call that
	// succeeded, from 0 to 1; see retry.Call.Partial. It is not called for
	// methods that return a stream.
	Fraction func(reply any) float64
	// Hedge, if not nil, sends a backup request if the answer takes unusually
	// long. The method must be Idempotent. Streams are not hedged.
	Hedge *retry.HedgeConfig
	// Classify, if not nil, replaces the default classifier.
	Classify func(Result) retry.Class
	// ReplayBytes limits how much of a stream's messages is kept in order to
	// send them again. The default is 64 KiB, and a message counts as at least
	// 64 bytes. With a negative value, streams are not retried.
	ReplayBytes int
}

const (
	defaultReplay = 64 << 10
	// minReplaySize is roughly the memory that an empty message takes.
	minReplaySize = 64
	// maxMethods bounds the methods that are told apart, in case their names come
	// from outside.
	maxMethods = 10_000
)

// Client provides the interceptors for connections. It is safe for concurrent
// use.
type Client struct {
	config    Config
	budget    *retry.Budget
	admission *retry.Admission
	clock     balance.Clock
	draw      func() float64

	methods sync.Map // full method name → *method
	count   atomic.Int64
	other   *method
}

// method is what a client knows about one method.
type method struct {
	name    string
	config  Method
	retrier *retry.Retrier
	hedger  *retry.Hedger
}

// New creates a Client. If the configuration is invalid, the error says which
// part.
func New(c Config) (*Client, error) {
	x := &Client{config: c, budget: c.Budget, clock: c.Clock, draw: c.Rand}
	if x.clock == nil {
		x.clock = balance.SystemClock
	}
	if x.draw == nil {
		x.draw = rand.Float64
	}
	if x.budget == nil {
		var err error
		if x.budget, err = retry.NewBudget(retry.DefaultBudget()); err != nil {
			return nil, err
		}
	}
	if c.Admission != nil {
		var err error
		if x.admission, err = retry.NewAdmission(*c.Admission, x.clock()); err != nil {
			return nil, err
		}
	}
	for key, m := range c.Methods {
		if key != "" && (key[0] != '/' || strings.Count(key, "/") != 2) {
			return nil, fmt.Errorf(`grpcretry: method %q is neither "/service/method" nor "/service/" nor ""`, key)
		}
		if _, err := x.newMethod(key, m, retry.NoObserver{}); err != nil {
			return nil, fmt.Errorf("grpcretry: method %q: %w", key, err)
		}
	}
	var err error
	x.other, err = x.newMethod("", c.Methods[""], x.observer(""))
	return x, err
}

func (c *Client) observer(name string) retry.Observer {
	if c.config.Observe == nil {
		return nil
	}
	return c.config.Observe(name)
}

func (c *Client) newMethod(name string, m Method, o retry.Observer) (*method, error) {
	policy := retry.DefaultPolicy()
	if m.Policy != nil {
		policy = *m.Policy
	}
	if m.MessageTimeout < 0 {
		return nil, fmt.Errorf("message timeout is %v; it must not be negative", m.MessageTimeout)
	}
	if m.ReplayBytes == 0 {
		m.ReplayBytes = defaultReplay
	}
	if m.Classify == nil {
		m.Classify = Classify
	}
	x := &method{name: name, config: m}
	var err error
	if x.retrier, err = retry.NewRetrier(policy, c.budget, o, c.draw); err != nil {
		return nil, err
	}
	if m.Hedge != nil {
		if !m.Idempotent {
			return nil, errors.New("hedging needs an idempotent method")
		}
		if x.hedger, err = retry.NewHedger(*m.Hedge, c.budget, c.clock()); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// method finds what is known about a method.
func (c *Client) method(name string) *method {
	if m, ok := c.methods.Load(name); ok {
		return m.(*method)
	}
	if c.count.Load() >= maxMethods {
		return c.other
	}
	config, ok := c.config.Methods[name]
	if !ok {
		if i := strings.LastIndexByte(name, '/'); i >= 0 {
			config, ok = c.config.Methods[name[:i+1]]
		}
		if !ok {
			config = c.config.Methods[""]
		}
	}
	m, err := c.newMethod(name, config, c.observer(name))
	if err != nil { // not for a config that New has checked
		return c.other
	}
	if old, loaded := c.methods.LoadOrStore(name, m); loaded {
		return old.(*method)
	}
	c.count.Add(1)
	return m
}

// Budget returns the client's budget.
func (c *Client) Budget() *retry.Budget { return c.budget }

// BackupDelay returns how long a call of the method currently waits for its
// backup, or retry.NoHedge.
func (c *Client) BackupDelay(fullMethod string) time.Duration {
	if m := c.method(fullMethod); m.hedger != nil {
		return m.hedger.Delay()
	}
	return retry.NoHedge
}

// DialOptions returns the options for a connection. They add both interceptors
// and turn off gRPC's own retries, which do not have a budget. What gRPC calls
// transparent retries remains enabled.
func (c *Client) DialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(c.Unary), grpc.WithChainStreamInterceptor(c.Stream), grpc.WithDisableRetry(),
	}
}
