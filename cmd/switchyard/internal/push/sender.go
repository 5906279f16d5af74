package push

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/httpclient"
	"github.com/switchyard-dev/switchyard/retry"
)

const (
	connectTimeout = 5 * time.Second
	// idleTimeout is below those of common servers. A request that crosses the server's close would cost an attempt.
	idleTimeout    = time.Second
	maxHeaderBytes = 64 << 10
)

// Config has the settings of a Sender.
type Config struct {
	URLs        []string
	Namespace   string
	Secrets     Secrets        // nil for unsigned requests
	Roots       *x509.CertPool // nil for those of the system
	Concurrency int
}

// Sender posts tasks. It is safe for concurrent use.
type Sender struct {
	target
	namespace string
	transport *httpclient.Transport
	secrets   atomic.Pointer[Secrets]
}

// New checks the URLs, but does not contact them.
func New(c Config) (_ *Sender, err error) {
	s := &Sender{namespace: c.Namespace}
	s.secrets.Store(&c.Secrets)
	if s.target, err = parseTarget(c.URLs); err != nil {
		return nil, err
	}
	s.transport, err = httpclient.New(httpclient.Config{
		Endpoints: s.endpoints, Classify: classify, Policy: &retry.Policy{MaxConnects: len(s.endpoints) - 1},
		// This speaks only HTTP/1.1, where net/http repeats a POST only if it has written none of it.
		Base: &http.Transport{
			DialContext:     (&net.Dialer{Timeout: connectTimeout}).DialContext,
			TLSClientConfig: &tls.Config{RootCAs: c.Roots}, TLSHandshakeTimeout: connectTimeout,
			MaxIdleConnsPerHost: c.Concurrency, IdleConnTimeout: idleTimeout, MaxResponseHeaderBytes: maxHeaderBytes,
		},
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Close closes the connections.
func (s *Sender) Close() { s.transport.Close() }

// sentKey holds a pointer to Answer.Sent.
type sentKey struct{}

// classify lets a request go on to another URL only if none of it was sent. The default also believes a 503.
func classify(r httpclient.Result) retry.Class {
	if r.Unsent || r.Unconnected {
		if r.CallerGone {
			return retry.Failed
		}
		return retry.Unconnected
	}
	*r.Request.Context().Value(sentKey{}).(*bool) = true
	if r.Err != nil {
		return retry.Failed
	}
	return retry.Success
}

// Post sends a task at most once, and reads up to limit bytes of the answer.
func (s *Sender) Post(ctx context.Context, job *switchyard.Job, limit int) (a Answer) {
	request, err := s.request(context.WithValue(ctx, sentKey{}, &a.Sent), job)
	if err != nil {
		return Answer{Err: err}
	}
	// An http.Client would follow redirects, and put the URL into its errors.
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return Answer{Sent: a.Sent, Err: err}
	}
	defer response.Body.Close()
	a.Status, a.Header = response.StatusCode, response.Header
	if header := a.Header.Get("Retry-After"); header != "" {
		if wait, ok := switchyard.ParseRetryAfter(header); ok {
			a.RetryAfter = &wait
		}
	}
	if a.Status == http.StatusSwitchingProtocols {
		return a // Its body is the connection, which ctx does not end.
	}
	a.Body, a.Err = io.ReadAll(io.LimitReader(response.Body, int64(limit)+1))
	if len(a.Body) > limit {
		a.Body, a.Cut = a.Body[:limit], true
	}
	return a
}

func (s *Sender) request(ctx context.Context, job *switchyard.Job) (*http.Request, error) {
	body, err := envelope(s.namespace, job)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	*r.URL = s.resource // Without a host, each endpoint is addressed by its own name.
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	r.Header = http.Header{
		"Content-Type": {"application/json"}, "Accept": {"application/json, */*;q=0.5"}, "User-Agent": {"switchyard"},
		"Webhook-Id": {job.ID}, "Webhook-Timestamp": {timestamp},
	}
	if secrets := *s.secrets.Load(); secrets != nil {
		r.Header.Set("Webhook-Signature", secrets.sign(job.ID, timestamp, body))
	}
	if s.authorization != "" {
		r.Header.Set("Authorization", s.authorization)
	}
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(r.Header))
	r.Header.Del("Tracestate") // It is text that the producer has chosen.
	return r, nil
}
