package plainhttp

import (
	"bytes"
	"net/http"
	"strconv"
	"time"
)

// response is the http.ResponseWriter of a connection. It sends the whole response at the first write.
type response struct {
	conn    *conn
	header  http.Header
	status  int
	written bool
	last    bool // The connection must be closed.

	out    bytes.Buffer
	date   []byte
	dateAt int64 // in Unix time
}

func (w *response) reset() {
	clear(w.header)
	w.status, w.written = 0, false
}

func (w *response) Header() http.Header { return w.header }

func (w *response) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
}

// ownHeaders are those that Write sets.
var ownHeaders = map[string]bool{"Connection": true, "Content-Length": true, "Date": true}

func (w *response) Write(p []byte) (int, error) {
	if w.written {
		return 0, http.ErrContentLength
	}
	w.written = true
	w.WriteHeader(http.StatusOK)
	c := w.conn
	if w.last = w.header.Get("Connection") == "close"; !w.last {
		c.body.discard()
	}
	w.last = w.last || c.body.left > 0 || c.server.stopping.Load()
	w.writeHead(len(p))
	head, buffers := w.out.Len(), [][]byte{w.out.Bytes(), p}
	if head+len(p) <= bufferBytes {
		w.out.Write(p)
		buffers = append(buffers[:0], w.out.Bytes())
	}
	n, err := c.WriteAll(buffers...)
	w.last = w.last || err != nil
	return max(n-head, 0), err
}

func (w *response) writeHead(length int) {
	if now := time.Now(); now.Unix() != w.dateAt {
		w.date, w.dateAt = now.UTC().AppendFormat(w.date[:0], http.TimeFormat), now.Unix()
	}
	w.out.Reset()
	b := strconv.AppendInt(append(w.out.AvailableBuffer(), "HTTP/1.1 "...), int64(w.status), 10)
	b = append(append(b, ' '), http.StatusText(w.status)...)
	b = append(append(b, "\r\nDate: "...), w.date...)
	b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), int64(length), 10)
	if w.last {
		b = append(b, "\r\nConnection: close"...)
	}
	w.out.Write(append(b, "\r\n"...))
	_ = w.header.WriteSubset(&w.out, ownHeaders) // A buffer has no errors.
	w.out.WriteString("\r\n")
}
