package system

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http/httputil"
	"slices"
	"strconv"
	"sync/atomic"
)

// httpQueue is a queue as HTTP/JSON reaches it. The client is as lean as that of
// beanstalkd, because it shares the cores with the server: it writes requests by
// hand and picks fields from the answers. Payloads and tokens need no escaping.
type httpQueue struct{ *switchyardQueue }

func (q httpQueue) path(verb string) string {
	return "/v1/namespaces/default/queues/" + q.name + "/tasks:" + verb
}

func (q httpQueue) Adder(ctx context.Context) (Adder, error) {
	c, err := dialHTTP(ctx, q.server.address(), q.server.env.TLS, q.server.clientKey)
	return &httpAdder{httpConn: c, path: q.path("add")}, err
}

type httpAdder struct {
	*httpConn
	path string
	json []byte
}

func (a *httpAdder) Add(ctx context.Context, payload []byte) error {
	return a.AddBatch(ctx, [][]byte{payload})
}

func (a *httpAdder) AddBatch(_ context.Context, payloads [][]byte) error {
	b := append(a.json[:0], `{"tasks":[`...)
	for _, p := range payloads {
		b = append(append(append(b, `{"kind":"`+switchyardKind+`","text":"`...), p...), `"},`...)
	}
	a.json = append(b[:len(b)-1], "]}"...)
	return a.batch(a.path, a.json)
}

func (q httpQueue) Work(ctx context.Context, workers, perClient int, handle func([]byte)) (Workers, error) {
	workers, most := workers/perClient, 32*perClient // the SDK fetches 32 ahead for a handler
	if q.shared {
		workers, most = 4, 500
	}
	w := &httpWorkers{}
	ctx, w.cancel = context.WithCancel(ctx)
	for i := range workers {
		c, err := dialHTTP(ctx, q.server.address(), q.server.env.TLS, q.server.clientKey)
		if err != nil {
			return nil, errors.Join(err, w.Stop(ctx))
		}
		poll := fmt.Appendf(nil, `{"identity":"bench-%d","maxTasks":%d}`, i, most)
		w.wg.Go(func() {
			if err := w.run(c, q.path("poll"), q.path("complete"), poll, handle); ctx.Err() == nil {
				w.fail(err)
			}
		})
	}
	return w, nil
}

type httpWorkers struct {
	crew
	completed atomic.Int64
}

func (w *httpWorkers) Completed(context.Context) (int64, error) { return w.completed.Load(), w.err() }

// run works until the connection fails or is closed.
func (w *httpWorkers) run(c *httpConn, pollPath, completePath string, poll []byte, handle func([]byte)) error {
	var b []byte
	for {
		tasks, err := c.do("POST", pollPath, poll)
		if err != nil {
			return err
		}
		for payload := range jsonStrings(tasks, `"text":`) {
			handle(payload)
		}
		var n int64
		b = append(b[:0], `{"leaseTokens":[`...)
		for token := range jsonStrings(tasks, `"leaseToken":`) {
			b = append(append(append(b, '"'), token...), `",`...)
			n++
		}
		if n == 0 {
			continue
		}
		b = append(b[:len(b)-1], "]}"...)
		if err := c.batch(completePath, b); err != nil {
			return err
		}
		w.completed.Add(n)
	}
}

// jsonStrings yields the string that follows each occurrence of a key.
func jsonStrings(json []byte, key string) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		key, quote := []byte(key), []byte(`"`)
		for {
			_, rest, found := bytes.Cut(json, key)
			_, rest, _ = bytes.Cut(rest, quote)
			var value []byte
			value, json, _ = bytes.Cut(rest, quote)
			if !found || !yield(value) {
				return
			}
		}
	}
}

// httpConn is one keep-alive HTTP/1.1 connection.
type httpConn struct {
	net.Conn
	common  string // the headers of every request
	r       *bufio.Reader
	request []byte
	body    []byte
}

func dialHTTP(ctx context.Context, addr string, cert *Certificate, key string) (*httpConn, error) {
	c, err := dial(ctx, addr, cert)
	if err != nil {
		return nil, err
	}
	common := "Host: " + addr
	if key != "" {
		common += "\r\nAuthorization: Bearer " + key
	}
	return &httpConn{Conn: c, common: common, r: bufio.NewReader(c)}, nil
}

// batch posts a request whose items can fail one by one.
func (c *httpConn) batch(path string, json []byte) error {
	answer, err := c.do("POST", path, json)
	if i := bytes.Index(answer, []byte(`"error":`)); i >= 0 {
		return fmt.Errorf("%s: %.300s", path, answer[i:])
	}
	return err
}

// do returns the body of the answer, which is valid until the next call.
func (c *httpConn) do(method, path string, json []byte) ([]byte, error) {
	b := c.request[:0]
	for _, s := range [...]string{method, " ", path, " HTTP/1.1\r\n", c.common, "\r\nContent-Type: application/json\r\nContent-Length: "} {
		b = append(b, s...)
	}
	c.request = append(append(strconv.AppendInt(b, int64(len(json)), 10), "\r\n\r\n"...), json...)
	if _, err := c.Write(c.request); err != nil {
		return nil, err
	}
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	var refusal string
	if !bytes.HasPrefix(line, []byte("HTTP/1.1 200")) {
		refusal = string(bytes.TrimSpace(line))
	}
	length, err := c.headers()
	if err != nil {
		return nil, err
	}
	if length >= 0 {
		c.body = slices.Grow(c.body[:0], length)[:length]
		_, err = io.ReadFull(c.r, c.body)
	} else {
		chunks := bytes.NewBuffer(c.body[:0])
		if _, err = chunks.ReadFrom(httputil.NewChunkedReader(c.r)); err == nil {
			_, err = c.headers() // the trailer
		}
		c.body = chunks.Bytes()
	}
	if refusal != "" {
		return nil, fmt.Errorf("%s: %s: %.300s", path, refusal, c.body)
	}
	return c.body, err
}

// headers reads up to an empty line, and returns the Content-Length or -1.
func (c *httpConn) headers() (int, error) {
	for length := -1; ; {
		line, err := c.r.ReadSlice('\n')
		if err != nil || len(line) <= 2 {
			return length, err
		}
		if name, value, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("Content-Length")) {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return 0, err
			}
		}
	}
}
