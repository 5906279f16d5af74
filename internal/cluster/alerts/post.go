package alerts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/version"
	"github.com/switchyard-dev/switchyard/internal/net/sockets"
)

const (
	// requestTime bounds a request to a receiver.
	requestTime = 10 * time.Second
	// maxRetryAfter limits how long a receiver can put off the next attempt.
	maxRetryAfter = 5 * time.Minute
	// maxResponseBytes limits the header of a response, and what is read of its body.
	maxResponseBytes = 64 << 10
)

// Result is the outcome of one request. It has no secret.
type Result struct {
	Receiver, Origin string
	// Status is 0 without a response.
	Status int
	Err    error
	Took   time.Duration

	retryAfter time.Duration
}

func newClient(network sockets.Network) *http.Client {
	network = sockets.OrSystem(network)
	return &http.Client{
		// Requests are rare, and a connection that has died meanwhile would cost an attempt.
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponseBytes,
			TLSHandshakeTimeout: requestTime,
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, requestTime)
				defer cancel()
				return network.Dial(ctx, address)
			},
		},
		// Only the configuration names URLs.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// post makes one request. Without events, it is a test.
func (m *Monitor) post(ctx context.Context, r Receiver, s Settings, events []event) Result {
	ctx, cancel := context.WithTimeout(ctx, requestTime)
	defer cancel()
	result := Result{Receiver: r.Name, Origin: Origin(r.URL)}
	began := time.Now()
	req, err := m.request(ctx, r, s, events, m.o.Clock.Now())
	if err != nil {
		result.Err = withoutURL(err)
		return result
	}
	resp, err := m.client.Do(req)
	result.Took = time.Since(began)
	if err != nil {
		result.Err = withoutURL(err)
		if ctx.Err() != nil {
			result.Err = fmt.Errorf("no response within %v", result.Took.Round(100*time.Millisecond))
		}
		return result
	}
	defer resp.Body.Close()
	// The body is not shown, since error pages often repeat the URL.
	_, _ = io.CopyN(io.Discard, resp.Body, maxResponseBytes)
	result.Status = resp.StatusCode
	result.retryAfter = retryAfter(resp.Header.Get("Retry-After"), m.o.Clock.Now())
	switch resp.StatusCode / 100 {
	case 2:
	case 3:
		result.Err = fmt.Errorf("the response is %d, a redirect, which is not followed; set the final URL", resp.StatusCode)
	default:
		result.Err = fmt.Errorf("the response is %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return result
}

func (m *Monitor) request(ctx context.Context, r Receiver, s Settings, events []event, now time.Time) (*http.Request, error) {
	from := source{cluster: m.o.Cluster, node: m.o.Name, console: m.o.Console}
	method := http.MethodPost
	header := http.Header{"User-Agent": {"switchyard/" + version.String()}, "Content-Type": {"application/json"}}
	var body []byte
	switch r.Format {
	case Ping:
		method = http.MethodGet
		header.Del("Content-Type")
	case Slack:
		body = from.slack(events)
	case JSON:
		secrets, err := s.Secrets()
		if err != nil {
			return nil, err
		}
		body = from.json(events, now)
		id := messageID(events)
		timestamp := strconv.FormatInt(now.Unix(), 10)
		header.Set("Webhook-Id", id)
		header.Set("Webhook-Timestamp", timestamp)
		header.Set("Webhook-Signature", secrets.Sign(id, timestamp, body))
	}
	req, err := http.NewRequestWithContext(ctx, method, r.URL, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	return req, nil
}

// withoutURL removes the URL that net/http puts into its errors.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

func retryAfter(header string, now time.Time) time.Duration {
	var d time.Duration
	if seconds, err := strconv.ParseInt(header, 10, 32); err == nil {
		d = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(header); err == nil {
		d = at.Sub(now)
	}
	return min(max(d, 0), maxRetryAfter)
}
