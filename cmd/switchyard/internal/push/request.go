package push

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/propagation"

	"github.com/switchyard-dev/switchyard"
)

// completionMargin is how long before its timeout a task stops waiting for the body of a 2xx. Later it could not be completed.
const completionMargin = 250 * time.Millisecond

// exchange makes one request to one host.
func (s *Sender) exchange(parent context.Context, host int, job *switchyard.Job, limit int) (a Answer) {
	ctx, cancel := context.WithTimeout(parent, s.TimeLimit(job))
	defer cancel()
	a.Deadline, _ = ctx.Deadline()
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}
	// Reaching the task's timeout would cost an attempt, even without a connection.
	if deadline, ok := parent.Deadline(); ok && time.Until(deadline) < 3*connectTimeout {
		timer := time.AfterFunc(time.Until(deadline)/2, func() {
			if !connected.Load() {
				cancel()
			}
		})
		defer timer.Stop()
	}
	request, err := s.taskRequest(httptrace.WithClientTrace(ctx, trace), host, job)
	if err != nil {
		return Answer{Err: err}
	}
	a.token = strings.TrimPrefix(request.Header.Get("Authorization"), bearer)
	// An http.Client would follow redirects, and put the URL into its errors.
	start := time.Now()
	response, err := s.transport.Load().RoundTrip(request)
	a.Took = time.Since(start)
	a.Sent = connected.Load()
	if err != nil {
		a.Err = err
		a.TimedOut = errors.Is(ctx.Err(), context.DeadlineExceeded)
		a.interrupted = errors.Is(parent.Err(), context.Canceled)
		if !a.Sent && !a.interrupted && ctx.Err() != nil {
			a.Err = errors.New("connecting took too long for the time limit")
		}
		return a
	}
	defer response.Body.Close()
	if deadline, ok := parent.Deadline(); ok && response.StatusCode/100 == 2 && response.ContentLength != 0 {
		left := time.Until(deadline)
		defer time.AfterFunc(left-min(left/4, completionMargin), cancel).Stop()
	}
	a.read(response, limit)
	if s.checkBody != nil && a.Status/100 == 2 && !a.Cut {
		a.BadBody = a.Err
		if a.Err == nil {
			a.BadBody = s.checkBody(a.Body)
		}
	}
	return a
}

func (a *Answer) read(response *http.Response, limit int) {
	a.Status = response.StatusCode
	a.Header = response.Header
	if header := a.Header.Get("Retry-After"); header != "" {
		if wait, ok := switchyard.ParseRetryAfter(header); ok {
			a.RetryAfter = &wait
		}
	}
	if a.Status == http.StatusSwitchingProtocols {
		return // Its body is the connection, which the context does not end.
	}
	a.Body, a.Err = io.ReadAll(io.LimitReader(response.Body, int64(limit)+1))
	if len(a.Body) > limit {
		a.Body = a.Body[:limit]
		a.Cut = true
	}
}

func (s *Sender) taskRequest(ctx context.Context, host int, job *switchyard.Job) (*http.Request, error) {
	body, err := envelope(s.namespace, job)
	if err != nil {
		return nil, err
	}
	r, err := s.newRequest(ctx, http.MethodPost, host, s.resource, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	timestamp := strconv.FormatInt(time.Now().Unix(), 10)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json, */*;q=0.5")
	r.Header.Set("Webhook-Id", job.ID)
	r.Header.Set("Webhook-Timestamp", timestamp)
	if secrets := *s.secrets.Load(); secrets != nil {
		r.Header.Set("Webhook-Signature", secrets.Sign(job.ID, timestamp, body))
	}
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(r.Header))
	r.Header.Del("Tracestate") // It is text that the producer has chosen.
	return r, nil
}

// newRequest returns a request with the credentials.
func (s *Sender) newRequest(ctx context.Context, method string, host int, resource url.URL, body io.Reader) (*http.Request, error) {
	r, err := http.NewRequestWithContext(ctx, method, "", body)
	if err != nil {
		return nil, err
	}
	*r.URL = resource
	r.URL.Scheme = s.scheme
	r.URL.Host = s.hosts[host]
	r.Header.Set("User-Agent", "switchyard")
	if token := *s.token.Load(); token != "" {
		r.Header.Set("Authorization", bearer+token)
	} else if s.authorization != "" {
		r.Header.Set("Authorization", s.authorization)
	}
	return r, nil
}
