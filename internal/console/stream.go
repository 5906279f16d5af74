package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// maxStreams limits the open pages that are refreshed, and maxStreamsEach those of one identity.
	maxStreams     = 128
	maxStreamsEach = 32
	// A page is refreshed every minPause. With many open, each adds pauseEach, so that together they cost no more.
	minPause  = time.Second
	maxPause  = 10 * time.Second
	pauseEach = 250 * time.Millisecond
	// restFactor is how many times as long as its last refresh has taken a stream rests at least.
	restFactor = 10
)

// streams counts the open streams. It is safe for concurrent use.
type streams struct {
	mu      sync.Mutex
	all     int
	byOwner map[string]int
}

func (s *streams) open(owner string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all >= maxStreams || s.byOwner[owner] >= maxStreamsEach {
		return false
	}
	if s.byOwner == nil {
		s.byOwner = map[string]int{}
	}
	s.all++
	s.byOwner[owner]++
	return true
}

func (s *streams) close(owner string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all--
	if s.byOwner[owner]--; s.byOwner[owner] == 0 {
		delete(s.byOwner, owner)
	}
}

// pause returns the time between two refreshes of a page.
func (s *streams) pause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(max(time.Duration(s.all)*pauseEach, minPause), maxPause)
}

// The events of a stream, besides the fragments: all of a refresh has been sent, and the page must be loaded again.
const (
	eventFresh  = "event: fresh\ndata:\n\n"
	eventReload = "event: reload\ndata:\n\n"
)

// stream sends the changes of an open page as server-sent events, until the browser leaves or loses its access.
func (r *request) stream() {
	c, w := r.console, r.writer
	refuse := func(status int) {
		c.opts.Node.Waste(r.ctx, 0)
		http.Error(w, http.StatusText(status), status)
	}
	if r.http.Method != http.MethodGet || r.http.ContentLength != 0 || r.route.get == nil || r.route.public || r.badQuery != nil {
		refuse(http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // Otherwise nginx would hold events back.
	if err := r.identify(); reason.Of(err) == reason.Unauthenticated {
		c.opts.Node.Waste(r.ctx, 0)
		fmt.Fprint(w, eventReload)
		return
	} else if err != nil || r.readForm() != nil {
		refuse(http.StatusServiceUnavailable)
		return
	}
	if !c.streams.open(owner(r.Who)) {
		refuse(http.StatusTooManyRequests)
		return
	}
	defer c.streams.close(owner(r.Who))

	// Losing access interrupts a refresh as well as a pause.
	ctx, cancel := context.WithCancel(r.http.Context())
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	if r.Who.Valid != nil {
		defer context.AfterFunc(r.Who.Valid, cancel)()
	}
	if r.session != nil {
		defer context.AfterFunc(r.session.Life, cancel)()
	}
	// Links must not inherit the parameter that only the stream has.
	hr := r.http.Clone(ctx)
	shown := r.Query.Get("shown")
	r.Query.Del("shown")
	hr.URL.RawQuery = r.Query.Encode()

	// The forms of a stream count as those of one page. A new token in every refresh would have them all sent again.
	salt := c.sent.salt()
	sent := map[string][sha256.Size]byte{}
	events, more, rest := []byte(": open\n\n"), true, minPause
	for {
		if _, err := w.Write(events); err != nil || http.NewResponseController(w).Flush() != nil || !more {
			return
		}
		_ = pace.Sleep(ctx, rest) // The context is looked at below.
		began := time.Now()
		if ctx.Err() == nil {
			again := c.newRequest(w, hr, r.Path)
			again.salt = salt
			events, more = again.refresh(shown, sent)
		}
		if c.life.Err() != nil {
			return
		}
		if ctx.Err() != nil {
			events, more = []byte(eventReload), false
		}
		rest = max(c.streams.pause(), min(restFactor*time.Since(began), maxPause))
	}
}

// refresh runs the handler of a page again. It returns the events for the fragments that differ from those sent, and
// whether the stream goes on. shown is the template of the page in the browser.
func (r *request) refresh(shown string, sent map[string][sha256.Size]byte) (events []byte, more bool) {
	defer r.release()
	r.live = true
	var v *view
	err := r.identify()
	if err == nil {
		v, err = r.run(r.route.get, pageTime)
	}
	if err != nil {
		// During an outage, old numbers that are marked as old are of more use than an error.
		if v = r.explain(err); v.status >= 500 || v.status == http.StatusTooManyRequests {
			return []byte("event: stale\ndata:\n\n"), true
		}
	}
	if err != nil || v.template != shown || v.still {
		return []byte(eventReload), false
	}
	v.request, v.Frame = r, r.frame()
	var fragment bytes.Buffer
	for _, t := range r.console.templates[v.template].Templates() {
		if !strings.HasPrefix(t.Name(), "live:") {
			continue
		}
		fragment.Reset()
		if err := t.Execute(&fragment, v); err != nil {
			r.console.opts.Logger.Error("cannot write a part of a page of the console", "part", t.Name(), "err", err)
			return nil, false
		}
		if sum := sha256.Sum256(fragment.Bytes()); sum != sent[t.Name()] {
			sent[t.Name()] = sum
			// Both kinds of line break end a field, and would let a text begin an event of its own.
			events = append(append(events, "data: "...), lineBreaks.Replace(fragment.String())...)
			events = append(events, "\n\n"...)
		}
	}
	return append(events, eventFresh...), true
}

var lineBreaks = strings.NewReplacer("\r", "&#13;", "\n", "\ndata: ")
