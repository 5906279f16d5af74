package httpclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"sync"
)

// source gives attempts the request's body.
type source struct {
	request    *http.Request
	repeatable bool // any number of attempts can have the whole body

	mu      sync.Mutex
	first   io.ReadCloser // the caller's body, until an attempt has taken it
	uploads []*upload
	over    bool // no further attempt gets a body
}

func newSource(r *http.Request) *source {
	s := &source{request: r, repeatable: true}
	if hasBody(r.Body) {
		s.first, s.repeatable = r.Body, r.GetBody != nil
	}
	return s
}

func hasBody(b io.ReadCloser) bool { return b != nil && b != http.NoBody }

// again reports whether another attempt could have the whole body.
func (s *source) again() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repeatable || s.first != nil
}

// reclaim is again, but also keeps earlier attempts from starting to read the only copy.
func (s *source) reclaim() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.repeatable || s.first == nil {
		return s.repeatable
	}
	for _, u := range s.uploads {
		u.closed = true
	}
	return true
}

var errNoBody = errors.New("httpclient: the request body cannot be sent again")

// open returns the body for the attempt with the context ctx, which may run beside another.
func (s *source) open(ctx context.Context, beside bool) (body io.ReadCloser, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.over:
		return nil, errNoBody
	case !hasBody(s.request.Body):
		return s.request.Body, nil
	case s.repeatable:
		if body, s.first = s.first, nil; body == nil {
			if body, err = s.request.GetBody(); err != nil {
				return nil, fmt.Errorf("%w: %w", errNoBody, err)
			}
		}
		if !hasBody(body) || !beside && isBuffer(body, s.request.ContentLength) {
			return body, nil
		}
	}
	u := &upload{source: s, ctx: ctx, body: body, length: s.request.ContentLength}
	s.uploads = append(s.uploads, u)
	// net/http does not watch the context while it waits in Read.
	context.AfterFunc(ctx, func() { _ = u.Close() })
	return u, nil
}

var nopCloser = reflect.TypeOf(io.NopCloser(new(bytes.Reader)))

// isBuffer reports whether body is a buffer of the given length, which can neither fail nor stall.
// net/http sends it in one packet with the header, unless it is wrapped.
func isBuffer(body io.ReadCloser, length int64) bool {
	if reflect.TypeOf(body) == nopCloser {
		switch r := reflect.ValueOf(body).Field(0).Interface(); r.(type) {
		case *bytes.Reader, *bytes.Buffer, *strings.Reader:
			return int64(r.(interface{ Len() int }).Len()) == length
		}
	}
	return false
}

// keep ends all uploads but the winner's and waits for their reads, so that the caller can reuse
// what they read from.
func (s *source) keep(winner *upload) {
	s.mu.Lock()
	s.over = true
	uploads := s.uploads
	s.mu.Unlock()
	for _, u := range uploads {
		if u != winner {
			_ = u.Close()
			u.reads.Wait()
		}
	}
}

// close closes the caller's body, unless an attempt has it or may still want it: an upload can go
// on after the header of the response has arrived.
func (s *source) close() {
	s.mu.Lock()
	unused := s.first
	s.first, s.over = nil, true
	if n := len(s.uploads); unused != nil && n > 0 && !s.uploads[n-1].closed {
		s.uploads[n-1].body, unused = unused, nil
	}
	s.mu.Unlock()
	if unused != nil {
		_ = unused.Close()
	}
}

// upload is the request body of one attempt. If there is only one copy, it takes that with its first
// Read, so that an attempt that has read nothing leaves it open for the next.
type upload struct {
	source *source
	ctx    context.Context
	length int64 // as declared; unknown unless positive
	reads  sync.WaitGroup

	// Under source.mu.
	body    io.ReadCloser
	count   int64
	closed  bool
	reading bool // frozen by Close
	broken  bool // the body failed or had the wrong length
}

func (u *upload) Read(p []byte) (int, error) {
	s := u.source
	s.mu.Lock()
	if u.closed {
		s.mu.Unlock()
		return 0, u.closedError()
	}
	if u.body == nil {
		u.body, s.first = s.first, nil
	}
	u.reading = true
	u.reads.Add(1)
	defer u.reads.Done()
	s.mu.Unlock()

	n, err := u.body.Read(p) // without the lock, so that Close can interrupt it

	s.mu.Lock()
	defer s.mu.Unlock()
	if u.closed {
		return 0, u.closedError() // An EOF would pass off a part as the whole.
	}
	u.reading = false
	u.count += int64(n)
	if err != nil && (err != io.EOF || u.count < u.length) || u.length > 0 && u.count > u.length {
		u.broken = true
	}
	return n, err
}

func (u *upload) closedError() error {
	if err := context.Cause(u.ctx); err != nil {
		return err
	}
	return http.ErrBodyReadAfterClose
}

func (u *upload) Close() error {
	u.source.mu.Lock()
	body, closed := u.body, u.closed
	u.closed = true
	u.source.mu.Unlock()
	if closed || body == nil {
		return nil
	}
	err := body.Close()
	if err != nil {
		u.source.mu.Lock()
		u.broken = true // HTTP/1 fails the request for this.
		u.source.mu.Unlock()
	}
	return err
}

// atFault reports whether the body explains a failure: it is broken, or the time ran out while the
// attempt waited for it. u and err may be nil.
func (u *upload) atFault(err error) bool {
	if u == nil {
		return false
	}
	u.source.mu.Lock()
	defer u.source.mu.Unlock()
	return u.broken || u.reading && errors.Is(err, context.DeadlineExceeded)
}
