package httpclient

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/advice"
	"github.com/switchyard-dev/switchyard/retry"
)

// Method has the settings for some of a service's requests; see Config.Methods. Its functions are
// called concurrently.
type Method struct {
	// Policy, Hedge, Idempotent and Classify replace the fields of Config with the same names,
	// unless they are nil. Each method learns its own delay for backup requests.
	Policy     *retry.Policy
	Hedge      *retry.HedgeConfig
	Idempotent func(*http.Request) bool
	Classify   func(Result) retry.Class
	// NoHedge turns backup requests off, whatever Hedge and Config.Hedge say.
	NoHedge bool
	// Fraction, if not nil, returns the share of a successful request that succeeded, from 0 to
	// 1; see retry.Call.Partial. It must not read the body.
	Fraction func(*http.Response) float64
	// ReadTimeout limits how long each Read of a response's body waits for the server. The error
	// wraps context.DeadlineExceeded, and the request is not retried. 0 means no limit. It does
	// not apply after "101 Switching Protocols".
	ReadTimeout time.Duration
}

// method is a Method with its defaults filled in, and the state of its route.
type method struct {
	Method
	hedger  *retry.Hedger
	retrier *retry.Retrier
}

// maxRoutes bounds the routes that are told apart.
const maxRoutes = 1000

// useMethods checks and prepares the settings of all requests.
func (t *Transport) useMethods() (err error) {
	if t.fallback, err = t.newMethod(Method{}); err != nil {
		return err
	}
	t.methods, t.routes.list = map[string]*method{}, map[string]*method{}
	for _, pattern := range slices.Sorted(maps.Keys(t.config.Methods)) {
		if err := t.addMethod(pattern); err != nil {
			return fmt.Errorf("httpclient: method %q: %w", pattern, err)
		}
	}
	return nil
}

func (t *Transport) addMethod(pattern string) error {
	m, err := t.newMethod(t.config.Methods[pattern])
	if err = cmp.Or(err, register(&t.patterns, pattern)); err != nil {
		return err
	}
	t.methods[pattern], err = t.observed(m, pattern)
	return err
}

// register adds a pattern to mux, which reports invalid and conflicting ones by panicking.
func register(mux *http.ServeMux, pattern string) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	mux.Handle(pattern, http.NotFoundHandler())
	return nil
}

func (t *Transport) newMethod(settings Method) (m method, err error) {
	m.Method = settings
	policy := retry.DefaultPolicy()
	if p := cmp.Or(m.Policy, t.config.Policy); p != nil {
		policy = *p
	}
	m.Policy = &policy
	if m.Idempotent == nil {
		m.Idempotent = t.config.Idempotent
	}
	if m.Classify == nil {
		m.Classify = t.config.Classify
	}
	for _, text := range policy.Warnings() { // Its retriers are made only when they are first used.
		advice.Give(text, t.config.Service)
	}
	if m.ReadTimeout < 0 {
		return m, fmt.Errorf("read timeout is %v; it must not be negative", m.ReadTimeout)
	}
	if h := cmp.Or(m.Hedge, t.config.Hedge); h != nil && !m.NoHedge {
		m.hedger, err = retry.NewHedger(*h, t.budget, t.clock())
	}
	return m, cmp.Or(policy.Check(), err)
}

// observed returns a copy of m that reports to the observer of a route.
func (t *Transport) observed(m method, route string) (_ *method, err error) {
	var o retry.Observer
	if t.config.Observe != nil {
		o = t.config.Observe(route)
	}
	m.retrier, err = retry.NewRetrier(*m.Policy, t.budget, o, t.config.Rand)
	return &m, err
}

// method finds the settings of a request.
func (t *Transport) method(r *http.Request) (*method, error) {
	if len(t.methods) > 0 {
		// A client may leave out what a server always has.
		_, pattern := t.patterns.Handler(&http.Request{Method: cmp.Or(r.Method, http.MethodGet), Host: cmp.Or(r.Host, r.URL.Host), URL: r.URL})
		if m := t.methods[pattern]; m != nil {
			return m, nil
		}
	}
	return t.route(t.config.Route(r))
}

// route returns the settings of Config itself, with the observer of a route.
func (t *Transport) route(name string) (*method, error) {
	t.routes.RLock()
	m := t.routes.list[name]
	full := len(t.routes.list) >= maxRoutes
	t.routes.RUnlock()
	if m != nil {
		return m, nil
	}
	if full && name != "other" {
		return t.route("other")
	}
	made, err := t.observed(t.fallback, name)
	if err != nil {
		return nil, err
	}
	t.routes.Lock()
	defer t.routes.Unlock()
	if m := t.routes.list[name]; m != nil {
		return m, nil
	}
	t.routes.list[strings.Clone(name)] = made
	return made, nil
}
