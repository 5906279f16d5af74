package port

import (
	"bytes"
	"errors"
	"net/http"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

const (
	maxHeaderFields = 100
	// maxHeaderLines allows these fields between the request line and the empty line. net/http limits only bytes, although a
	// field of 5 bytes takes about lineCost bytes of memory.
	maxHeaderLines = maxHeaderFields + 2
	lineCost       = 128
	// freeHeaderCost is part of the fixed cost of a connection, so that ordinary requests need no accounting.
	freeHeaderCost = 12 << 10
	// httpBuffer is how far net/http reads ahead. Larger reads go straight into a body.
	httpBuffer = 4096
)

var errTooManyHeaders = errors.New("too many header fields")

// headers counts the headers of the current HTTP/1 request. It needs no lock, because net/http does not read while it changes
// the state of a connection, and only reads during the headers change the counts.
type headers struct {
	limited bool // the connection is served by net/http
	reading bool // the headers have not ended yet
	lines   int
	cost    int
	hold    budget.Reservation
}

// SetHTTPState must be called by http.Server.ConnState. It tells the connection when headers are being read, so that it can limit
// them, and when it is between two requests, so that it can give way to others.
func (c *Conn) SetHTTPState(state http.ConnState) {
	switch state {
	case http.StateNew, http.StateIdle:
		c.headers.hold.Release()
		c.headers = headers{limited: true, reading: true}
	case http.StateActive:
		c.headers.reading = false
	default:
		return
	}
	c.SetIdle(state == http.StateIdle)
}

// KeepHeaders lets the headers of the current request count without a timeout. A handler that may run for longer than the
// timeout of transfers must call it.
func (c *Conn) KeepHeaders() {
	c.headers.hold.Release()
	c.headers.hold = c.account.Keep(c.headers.cost - freeHeaderCost)
}

// readHTTP fills the buffer of net/http. It returns a limited number of lines even within a body, because what is read ahead
// may be the headers of the next request.
func (c *Conn) readHTTP(p []byte) (int, error) {
	h, room := &c.headers, maxHeaderLines
	if h.reading {
		if room -= h.lines; room == 0 {
			c.account.Waste(h.cost)
			return 0, errTooManyHeaders
		}
	}
	var lines int
	end, err := c.readPart(p, func(data []byte) (end int) {
		end, lines = firstLines(data, room)
		return end
	})
	if h.reading {
		paid := max(h.cost, freeHeaderCost)
		h.lines += lines
		h.cost += 2*end + lines*lineCost // a long line is copied as it grows
		c.account.Charge(&h.hold, max(h.cost-paid, 0))
	}
	return end, err
}

// firstLines returns where the first limit lines of p end, or its length if it has fewer, and the number of line ends up to there.
func firstLines(p []byte, limit int) (end, lines int) {
	for ; lines < limit; lines++ {
		i := bytes.IndexByte(p[end:], '\n')
		if i < 0 {
			return len(p), lines
		}
		end += i + 1
	}
	return end, lines
}
