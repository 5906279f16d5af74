package push

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"

	"github.com/switchyard-dev/switchyard/internal/base/webhook"
	"github.com/switchyard-dev/switchyard/internal/net/circuit"
)

const (
	// DefaultTimeout limits a request if neither the worker nor the task has a timeout.
	DefaultTimeout = 5 * time.Minute
	connectTimeout = 5 * time.Second
	// idleTimeout is below those of common servers. A request that crosses the server's close would cost an attempt.
	idleTimeout    = time.Second
	maxHeaderBytes = 64 << 10
)

// Config has the settings of a Sender.
type Config struct {
	URLs        []string
	Namespace   string
	Secrets     webhook.Secrets // nil for unsigned requests
	Token       string          // a bearer token, or empty
	Roots       *x509.CertPool  // nil for those of the system
	Concurrency int
	Timeout     time.Duration // 0 for the task's own, or else the default
	HealthPath  string        // empty for no health checks
	// CheckBody, if not nil, makes a success depend on its body, unless that is too large to be read.
	CheckBody func([]byte) error
}

// Sender posts tasks. It is safe for concurrent use.
type Sender struct {
	target
	namespace  string
	timeout    time.Duration
	healthPath *url.URL
	checkBody  func([]byte) error
	transport  atomic.Pointer[http.Transport]
	router     router
	metrics    *metrics // nil unless they are registered
	say        func(string)
	lifetime   context.Context // ends with Close
	stop       context.CancelFunc

	secrets atomic.Pointer[webhook.Secrets]
	token   atomic.Pointer[string]
	// healthPathWorks is set once a check has passed.
	healthPathWorks atomic.Bool
	// lastFailure tells waiting tasks why they wait.
	lastFailure atomic.Pointer[string]
}

// New checks the URLs, but does not contact them.
func New(c Config) (_ *Sender, err error) {
	s := &Sender{namespace: c.Namespace, timeout: c.Timeout, checkBody: c.CheckBody, say: func(string) {}}
	s.secrets.Store(&c.Secrets)
	s.token.Store(&c.Token)
	s.lastFailure.Store(new("no URL is available"))
	if s.target, err = parseTarget(c.URLs); err != nil {
		return nil, err
	}
	if c.Token != "" && s.authorization != "" {
		return nil, errors.New("use a bearer token or USER:PASSWORD@ in the URL, not both")
	}
	if c.HealthPath != "" {
		if s.healthPath, err = parseHealthPath(c.HealthPath); err != nil {
			return nil, err
		}
	}
	s.router = router{origin: time.Now(), breaker: newBreaker(len(s.hosts), c.Concurrency, s.healthPath != nil)}
	// This speaks only HTTP/1.1, where net/http repeats a POST only if it has written none of it.
	s.transport.Store(&http.Transport{
		DialContext:     (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig: &tls.Config{RootCAs: c.Roots}, TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: c.Concurrency, IdleConnTimeout: idleTimeout, MaxResponseHeaderBytes: maxHeaderBytes,
	})
	s.lifetime, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// LogTo tells say when URLs fail and recover. Call it before the first Post.
func (s *Sender) LogTo(say func(string)) { s.say = say }

// Close ends the health checks and closes the connections.
func (s *Sender) Close() {
	s.stop()
	s.transport.Load().CloseIdleConnections()
}

// Available reports whether some URL is not failing.
func (s *Sender) Available() bool { return s.router.anyHealthy() }

// TimeLimit returns how long the request for a task may take.
func (s *Sender) TimeLimit(job *switchyard.Job) time.Duration {
	limit := cmp.Or(s.timeout, job.Timeout, DefaultTimeout)
	return min(limit, cmp.Or(job.Timeout, limit))
}

// Post sends a task at most once, and reads up to limit bytes of the answer. While all URLs fail, it waits for a moment, and then
// usually returns without having sent it.
func (s *Sender) Post(ctx context.Context, job *switchyard.Job, limit int) Answer {
	start := time.Now()
	c := s.router.candidate(job)
	// The turn after the last URL is for waiting.
	for range len(s.hosts) + 1 {
		p, ok := s.router.await(ctx, c, start)
		if !ok {
			break
		}
		a := s.exchange(ctx, p.url, job, limit)
		s.record(p, c, a, outcomeOf(a, s.TimeLimit(job)))
		if a.Sent {
			return a
		}
		if deadline, ok := ctx.Deadline(); ok && time.Since(start) > deadline.Sub(start)/waitShare {
			break
		}
	}
	if s.metrics != nil {
		s.metrics.putBack.Inc()
	}
	return Answer{Err: errors.New(*s.lastFailure.Load()), Deferred: s.router.putBack(c)}
}

func (s *Sender) record(p permit, c circuit.Candidate, a Answer, o circuit.Outcome) {
	if s.metrics != nil {
		s.metrics.observe(s.origin(p.url), a, s.router.now()-p.Start)
	}
	if o != circuit.Succeeded && o != circuit.Inconclusive {
		s.lastFailure.Store(new(s.Describe(a)))
	}
	if !s.router.done(p, c, o) {
		return
	}
	if o == circuit.Succeeded {
		s.say(s.origin(p.url) + " works again")
		return
	}
	s.say(fmt.Sprintf("%s is failing, and gets only probes: %.300s", s.origin(p.url), s.Describe(a)))
	if s.healthPath != nil {
		go s.checkHealth(p.url, p.Epoch+1)
	}
}
