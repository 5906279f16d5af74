package httpclient

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/balance"
)

func serveParity(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	switch r.URL.Path {
	case "/deny":
		w.WriteHeader(http.StatusForbidden)
		return
	case "/upgrade":
		if conn, buffered, err := control.Hijack(); err == nil {
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
			text, _ := io.ReadAll(buffered)
			_, _ = conn.Write(text)
		}
		return
	case "/early":
		_ = control.EnableFullDuplex()
		_ = control.Flush()
	case "/trailers":
		w.Header().Set("Trailer", "Sum")
	}
	text, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	fmt.Fprint(w, r.ContentLength, r.TransferEncoding, string(text))
	w.Header().Set("Sum", r.Trailer.Get("Sum"))
}

// eachProtocol runs a test with a server and a plain transport for HTTP/1 and for HTTP/2.
func eachProtocol(t *testing.T, test func(t *testing.T, url string, plain *http.Transport)) {
	for _, version := range []string{"HTTP1", "HTTP2"} {
		t.Run(version, func(t *testing.T) {
			var protocols http.Protocols
			protocols.SetHTTP1(version == "HTTP1")
			protocols.SetUnencryptedHTTP2(version == "HTTP2")
			s := httptest.NewUnstartedServer(http.HandlerFunc(serveParity))
			s.Config.Protocols = &protocols
			s.Start()
			t.Cleanup(s.Close)
			t.Cleanup(s.CloseClientConnections)
			test(t, s.URL, &http.Transport{Protocols: &protocols, ExpectContinueTimeout: time.Hour})
		})
	}
}

func newRequest(t *testing.T, method, url string, body io.Reader) *http.Request {
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	require.NoError(t, err)
	return r
}

func TestTransport_behavesLikeNetHTTP(t *testing.T) {
	expect := http.Header{"Expect": {"100-continue"}}
	eachProtocol(t, func(t *testing.T, url string, plain *http.Transport) {
		_, ours, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: url}}, Base: plain})
		for name, c := range map[string]struct {
			method, path string
			header       http.Header
		}{
			"GET":                     {"GET", "/", nil},
			"HEAD":                    {"HEAD", "/", nil},
			"streamed upload":         {"POST", "/", nil},
			"upload after the header": {"POST", "/early", nil},
			"trailers":                {"POST", "/trailers", nil},
			"100-continue":            {"POST", "/", expect},
			"100-continue denied":     {"POST", "/deny", expect},
			"upgrade":                 {"GET", "/upgrade", http.Header{"Connection": {"Upgrade"}, "Upgrade": {"echo"}}},
		} {
			observe := func(tr http.RoundTripper) []any {
				r := newRequest(t, c.method, url+c.path, nil)
				if c.header != nil {
					r.Header = c.header
				}
				if c.path == "/trailers" {
					r.Trailer = http.Header{"Sum": {"7"}}
				}
				answered, uploaded := make(chan struct{}), make(chan error, 1)
				if c.method == "POST" {
					body, w := io.Pipe()
					r.Body = body
					go func() {
						defer w.Close()
						fmt.Fprint(w, "first")
						if c.path == "/early" {
							<-answered
						}
						_, err := fmt.Fprint(w, "second")
						uploaded <- err
					}()
				} else {
					close(uploaded)
				}
				resp, err := tr.RoundTrip(r)
				close(answered)
				if err != nil {
					return []any{err.Error()}
				}
				if w, ok := resp.Body.(io.Writer); ok {
					fmt.Fprint(w, "hello")
					require.NoError(t, w.(interface{ CloseWrite() error }).CloseWrite())
				}
				text, err := io.ReadAll(resp.Body)
				resp.Header.Del("Date")
				return []any{
					resp.Proto, resp.Status, resp.Header, resp.ContentLength, string(text), err, resp.Trailer,
					resp.Request.URL == r.URL, resp.Body == http.NoBody, resp.Body.Close(), <-uploaded,
				}
			}
			require.Equal(t, observe(plain), observe(ours), name)
		}
		require.Zero(t, ours.Balancer().Stats().Outstanding)
	})
}

func TestCallersMistakes_doNotCountAgainstTheServer(t *testing.T) {
	failing := func() (io.ReadCloser, error) { return io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF)), nil }
	eachProtocol(t, func(t *testing.T, url string, plain *http.Transport) {
		for name, spoil := range map[string]func(*http.Request){
			"header":         func(r *http.Request) { r.Header.Set("X", "a\nb") },
			"no header":      func(r *http.Request) { r.Header = nil },
			"method":         func(r *http.Request) { r.Method = "a b" },
			"trailer":        func(r *http.Request) { r.ContentLength, r.Trailer = -1, http.Header{"Trailer": nil} },
			"short body":     func(r *http.Request) { r.ContentLength = 9 },
			"long body":      func(r *http.Request) { r.ContentLength = 1 },
			"failing stream": func(r *http.Request) { r.Body, _ = failing(); r.GetBody = nil },
			"failing copies": func(r *http.Request) { r.Body, _ = failing(); r.GetBody = failing },
		} {
			_, tr, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: url}}, Base: plain})
			r := newRequest(t, "PUT", url, strings.NewReader("abc"))
			spoil(r)
			resp, err := tr.RoundTrip(r)
			if err == nil {
				_ = resp.Body.Close()
			}
			require.Zero(t, tr.Balancer().Stats().Results[balance.Failure], "%s: %v", name, err)
		}
	})
}

// readErrorFirst settles a race in net/http: it always reports the closed connection, not why it was closed.
type readErrorFirst struct{ http.RoundTripper }

func (b readErrorFirst) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, net.ErrClosed
	}
	return resp, nil
}

func TestRejectedRequest_isNotMistakenForABrokenConnection(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(serveParity))
	defer server.Close()
	_, tr, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: server.URL}}, Base: readErrorFirst{server.Client().Transport}})
	r := newRequest(t, "PUT", server.URL, strings.NewReader("abc"))
	r.ContentLength = -1
	r.Trailer = http.Header{"Trailer": nil}

	_, err := tr.RoundTrip(r)

	require.ErrorContains(t, err, "invalid Trailer key")
	require.Zero(t, tr.Balancer().Stats().Results[balance.Failure])
}

func TestStalledUpload_endsWithEveryTimeout(t *testing.T) {
	const soon = 20 * time.Millisecond
	total := quick()
	total.Total = soon
	eachProtocol(t, func(t *testing.T, url string, plain *http.Transport) {
		c, _, _ := newClient(t, Config{Endpoints: []Endpoint{{URL: url}}, Base: plain, Methods: map[string]Method{
			"/total": {Policy: total}, "/early": {ReadTimeout: soon},
		}})
		for path, deadline := range map[string]time.Duration{"/": soon, "/total": time.Hour, "/early": time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			body, _ := io.Pipe()
			_, _, err := send(c, newRequest(t, "POST", url+path, body).WithContext(ctx))
			cancel()
			require.True(t, os.IsTimeout(err), "%s: %v", path, err)
		}
	})
}
