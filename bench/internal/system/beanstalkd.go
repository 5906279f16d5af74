package system

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// beanstalkd is spoken to directly: its protocol is a few text lines, and a
// client of our own can pipeline.
var beanstalkdSystem = System{
	Name: Beanstalkd, Peer: true, Workers: true, Start: startBeanstalkd,
	Settings: "binlog, -f 0; batches are pipelined puts; workers send delete and the next reserve in one packet",
}

func startBeanstalkd(ctx context.Context, env Env) (Server, error) {
	version, err := output(ctx, "beanstalkd", "-v")
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	args := []string{"beanstalkd", "-l", "127.0.0.1", "-p", strconv.Itoa(ports[0]), "-b", env.Dir}
	if env.Durability == Fsync {
		args = append(args, "-f", "0")
	}
	p, err := startProcess(env, nil, nil, args...)
	if err != nil {
		return nil, err
	}
	s := &beanstalkdServer{process: p, addr: loopback(ports[0]), version: strings.TrimPrefix(version, "beanstalkd ")}
	if err := p.waitFor(ctx, harness.Listening(s.addr)); err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

type beanstalkdServer struct {
	*process
	addr    string
	version string
}

func (s *beanstalkdServer) Version() string { return s.version }

func (s *beanstalkdServer) Stop() error { return s.kill() }

func (s *beanstalkdServer) Queue(_ context.Context, name string, _ bool) (Queue, error) {
	return &beanstalkdQueue{addr: s.addr, tube: name}, nil
}

type beanstalkdQueue struct{ addr, tube string }

func (q *beanstalkdQueue) Adder(ctx context.Context) (Adder, error) {
	c, err := dialBeanstalkd(ctx, q.addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.call("use "+q.tube, "USING"); err != nil {
		c.Close()
		return nil, err
	}
	return beanstalkdAdder{c}, nil
}

func (q *beanstalkdQueue) Remaining(ctx context.Context) (int64, error) {
	c, err := dialBeanstalkd(ctx, q.addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if _, err := c.call("use "+q.tube, "USING"); err != nil {
		return 0, err
	}
	fields, err := c.call("stats-tube "+q.tube, "OK")
	if err != nil {
		return 0, err
	}
	body, err := c.body(fields)
	if err != nil {
		return 0, err
	}
	var sum int64
	for _, name := range []string{"current-jobs-ready", "current-jobs-reserved", "current-jobs-delayed", "current-jobs-buried"} {
		_, rest, ok := strings.Cut(string(body), "\n"+name+": ")
		if !ok {
			return 0, fmt.Errorf("beanstalkd: no %s in its statistics", name)
		}
		line, _, _ := strings.Cut(rest, "\n")
		n, err := strconv.ParseInt(line, 10, 64)
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// Close leaves what is in the tube: beanstalkd has no command to empty one.
func (q *beanstalkdQueue) Close(context.Context) error { return nil }

type beanstalkdAdder struct{ c *beanstalkdConn }

func (a beanstalkdAdder) Close() error { return a.c.Close() }

func (a beanstalkdAdder) Add(_ context.Context, payload []byte) error {
	a.c.writePut(payload)
	_, err := a.c.reply("INSERTED")
	return err
}

func (a beanstalkdAdder) AddBatch(_ context.Context, payloads [][]byte) error {
	// Writing and reading at the same time, else both buffers could fill up.
	sent := make(chan error, 1)
	go func() {
		for _, p := range payloads {
			a.c.writePut(p)
		}
		sent <- a.c.w.Flush()
	}()
	for range payloads {
		if _, err := a.c.read("INSERTED"); err != nil {
			a.c.Close()
			<-sent
			return err
		}
	}
	return <-sent
}

func (q *beanstalkdQueue) Work(ctx context.Context, workers, _ int, handle func([]byte)) (Workers, error) {
	w := &beanstalkdWorkers{errs: make(chan error, workers)}
	for range workers {
		c, err := dialBeanstalkd(ctx, q.addr)
		if err == nil {
			_, err = c.call("watch "+q.tube, "WATCHING")
		}
		if err == nil {
			_, err = c.call("ignore default", "WATCHING")
		}
		if err != nil {
			_ = w.Stop(ctx)
			return nil, err
		}
		w.conns = append(w.conns, c)
		w.wg.Add(1)
		go func() {
			defer w.wg.Done()
			if err := w.run(c, handle); !w.stopping.Load() {
				w.errs <- err
			}
		}()
	}
	return w, nil
}

type beanstalkdWorkers struct {
	wg        sync.WaitGroup
	conns     []*beanstalkdConn
	completed atomic.Int64
	stopping  atomic.Bool
	errs      chan error
}

// run works until the connection fails or is closed.
func (w *beanstalkdWorkers) run(c *beanstalkdConn, handle func([]byte)) error {
	c.w.WriteString("reserve\r\n")
	for {
		fields, err := c.reply("RESERVED")
		if err != nil {
			return err
		}
		if len(fields) != 3 {
			return fmt.Errorf("beanstalkd: RESERVED with %d fields", len(fields))
		}
		id := fields[1]
		payload, err := c.body(append([]string{"OK"}, fields[2:]...))
		if err != nil {
			return err
		}
		handle(payload)
		c.w.WriteString("delete " + id + "\r\nreserve\r\n")
		if _, err := c.reply("DELETED"); err != nil {
			return err
		}
		w.completed.Add(1)
	}
}

func (w *beanstalkdWorkers) Completed(context.Context) (int64, error) {
	select {
	case err := <-w.errs:
		return 0, err
	default:
		return w.completed.Load(), nil
	}
}

// Stop closes the connections; the server makes their jobs ready again.
func (w *beanstalkdWorkers) Stop(context.Context) error {
	w.stopping.Store(true)
	for _, c := range w.conns {
		c.Close()
	}
	w.wg.Wait()
	select {
	case err := <-w.errs:
		return err
	default:
		return nil
	}
}

type beanstalkdConn struct {
	net.Conn
	r *bufio.Reader
	w *bufio.Writer
}

func dialBeanstalkd(ctx context.Context, addr string) (*beanstalkdConn, error) {
	c, err := dial(ctx, addr, nil)
	if err != nil {
		return nil, err
	}
	return &beanstalkdConn{Conn: c, r: bufio.NewReader(c), w: bufio.NewWriterSize(c, 16<<10)}, nil
}

func (c *beanstalkdConn) writePut(payload []byte) {
	// priority 0, no delay, 60 s to run
	c.w.WriteString("put 0 0 60 ")
	c.w.WriteString(strconv.Itoa(len(payload)))
	c.w.WriteString("\r\n")
	c.w.Write(payload)
	c.w.WriteString("\r\n")
}

func (c *beanstalkdConn) call(line, want string) ([]string, error) {
	c.w.WriteString(line + "\r\n")
	return c.reply(want)
}

func (c *beanstalkdConn) reply(want string) ([]string, error) {
	if err := c.w.Flush(); err != nil {
		return nil, err
	}
	return c.read(want)
}

func (c *beanstalkdConn) read(want string) ([]string, error) {
	line, err := c.r.ReadSlice('\n')
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(string(line))
	if len(fields) == 0 || fields[0] != want {
		return nil, fmt.Errorf("beanstalkd: %q instead of %s", bytes.TrimSpace(line), want)
	}
	return fields, nil
}

// body reads the data that follows a reply whose second field is its size.
func (c *beanstalkdConn) body(fields []string) ([]byte, error) {
	if len(fields) < 2 {
		return nil, errors.New("beanstalkd: a reply without a size")
	}
	n, err := strconv.Atoi(fields[1])
	if err != nil || n < 0 || n > 16<<20 {
		return nil, fmt.Errorf("beanstalkd: size %q", fields[1])
	}
	b := make([]byte, n+2)
	if _, err := io.ReadFull(c.r, b); err != nil {
		return nil, err
	}
	return b[:n], nil
}
