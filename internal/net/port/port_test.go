package port

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/net/link"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// fixture is a port on loopback; what each listener accepts comes on a channel.
type fixture struct {
	*Port
	addr                 string
	http2, linked, http1 chan net.Conn
}

func start(t *testing.T, o Options) *fixture {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o.Listener, o.Logger = l, slog.New(slog.DiscardHandler)
	o.HelloTimeout = cmp.Or(o.HelloTimeout, time.Minute)
	o.MaxConns, o.MaxConnsPerAddress = cmp.Or(o.MaxConns, 1000), cmp.Or(o.MaxConnsPerAddress, 1000)
	p, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	f := &fixture{Port: p, addr: l.Addr().String(), http2: make(chan net.Conn, 10), linked: make(chan net.Conn, 10), http1: make(chan net.Conn, 10)}
	var wg sync.WaitGroup
	for from, to := range map[net.Listener]chan net.Conn{p.HTTP2(): f.http2, p.Link(): f.linked, p.HTTP1(): f.http1} {
		wg.Go(func() {
			for {
				c, err := from.Accept()
				if err != nil {
					if !errors.Is(err, net.ErrClosed) {
						t.Error(err)
					}
					return
				}
				to <- c
			}
		})
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
		wg.Wait()
	})
	return f
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestPort_tellsProtocolsApartAndLosesNoByte(t *testing.T) {
	f := start(t, Options{})
	for _, c := range []struct {
		parts []string
		to    chan net.Conn
	}{
		{[]string{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nrest\n"}, f.http2},
		{[]string{"P", "R", "I", " * HTTP/2.0\r\n"}, f.http2},
		{[]string{link.Preface + "rest\n"}, f.linked},
		{[]string{"S", "WY", "LINK/1\r\n"}, f.linked},
		{[]string{"POST / HTTP/1.1\r\n"}, f.http1},
		{[]string{"S", "EARCH / HTTP/1.1\r\n"}, f.http1},
		{[]string{"P", "UT / HTTP/1.1\r\n"}, f.http1},
		{[]string{"PR", "OPFIND / HTTP/1.1\r\n"}, f.http1},
		{[]string{"\n"}, f.http1},
	} {
		conn := dial(t, f.addr)
		for i, part := range c.parts {
			if i > 0 {
				time.Sleep(5 * time.Millisecond) // so that the parts arrive apart; either way is right
			}
			if _, err := io.WriteString(conn, part); err != nil {
				t.Fatal(err)
			}
		}
		select {
		case got := <-c.to:
			whole := strings.Join(c.parts, "")
			buf := make([]byte, len(whole))
			if _, err := io.ReadFull(got, buf); err != nil || string(buf) != whole {
				t.Errorf("%q arrived as %q, %v", whole, buf, err)
			}
			if _, err := io.WriteString(got, "answer\n"); err != nil {
				t.Error(err)
			}
			if line, err := bufio.NewReader(conn).ReadString('\n'); line != "answer\n" {
				t.Errorf("the answer is %q, %v", line, err)
			}
			got.Close()
		case <-time.After(time.Minute):
			t.Fatalf("%q was handed to nobody, or to the other side", c.parts)
		}
	}
}

func TestPort_silentClientIsDroppedAndBlocksNobody(t *testing.T) {
	f := start(t, Options{HelloTimeout: time.Second})
	silent, half := dial(t, f.addr), dial(t, f.addr)
	if _, err := io.WriteString(half, "PR"); err != nil {
		t.Fatal(err)
	}
	talking := dial(t, f.addr)
	if _, err := io.WriteString(talking, "GET"); err != nil {
		t.Fatal(err)
	}
	select {
	case c := <-f.http1:
		c.Close()
	case <-time.After(time.Minute):
		t.Fatal("a silent client is in the way of another")
	}
	for _, c := range []net.Conn{silent, half} {
		c.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the connection is still open: %v", err)
		}
	}
	if len(f.http2)+len(f.linked)+len(f.http1) != 0 {
		t.Error("a silent client was handed on")
	}
}

func TestPort_closeEndsWaitingConnections(t *testing.T) {
	f := start(t, Options{HelloTimeout: time.Hour})
	c := dial(t, f.addr)
	if _, err := io.WriteString(c, "P"); err != nil {
		t.Fatal(err)
	}
	await.True(t, "what the test is about", func() bool { f.mu.Lock(); defer f.mu.Unlock(); return f.silent.Len() == 1 })
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection is still open: %v", err)
	}
	if _, err := net.Dial("tcp", f.addr); err == nil {
		t.Error("it still accepts")
	}
}

// isOpen says whether the port still has the connection.
func isOpen(t *testing.T, c net.Conn) bool {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
	_, err := c.Read(make([]byte, 1))
	return errors.Is(err, os.ErrDeadlineExceeded)
}

func (f *fixture) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all.open
}

func TestPort_silentConnectionsMakeRoomForNewOnes(t *testing.T) {
	f := start(t, Options{MaxConns: 3})
	var silent []net.Conn
	for i := range 3 {
		silent = append(silent, dial(t, f.addr))
		await.True(t, "the connection is admitted", func() bool { return f.count() == i+1 })
	}
	talking := dial(t, f.addr)
	if _, err := io.WriteString(talking, "GET"); err != nil {
		t.Fatal(err)
	}
	<-f.http1
	if _, err := silent[0].Read(make([]byte, 1)); err == nil {
		t.Error("the connection that was silent for longest is still open")
	}
	if !isOpen(t, silent[1]) || !isOpen(t, silent[2]) || !isOpen(t, talking) {
		t.Error("more than one connection had to go")
	}
}

func TestPort_refusesNewConnectionsWhenAllAreAtWork(t *testing.T) {
	f := start(t, Options{MaxConns: 2})
	var served []*Conn
	for range 2 {
		if _, err := io.WriteString(dial(t, f.addr), "GET"); err != nil {
			t.Fatal(err)
		}
		served = append(served, (<-f.http1).(*Conn))
	}
	if _, err := dial(t, f.addr).Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a third connection: %v", err)
	}
	// One between two requests may go.
	served[1].SetIdle(true)
	if _, err := io.WriteString(dial(t, f.addr), "GET"); err != nil {
		t.Fatal(err)
	}
	served[1] = (<-f.http1).(*Conn)
	// And one that ends leaves its place.
	served[0].Close()
	served[0].Close()
	if n := f.count(); n != 1 {
		t.Errorf("%d connections are counted, want 1", n)
	}
}

func TestPort_oneAddressCannotTakeTheConnectionsOfOthers(t *testing.T) {
	f := start(t, Options{MaxConns: 3, MaxConnsPerAddress: 2})
	other := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	theirs, err := other.Dial("tcp", f.addr)
	if err != nil {
		t.Skip("this system has no second loopback address:", err)
	}
	defer theirs.Close()
	await.True(t, "the connection is admitted", func() bool { return f.count() == 1 })
	for range 5 {
		dial(t, f.addr)
	}
	await.True(t, "the limit of the address is reached", func() bool { return f.count() == 3 })
	if !isOpen(t, theirs) {
		t.Error("the other's connection had to go")
	}
}

func TestPort_doesTheHandshakesOfTLS(t *testing.T) {
	now := time.Now()
	made, err := certs.NewAuthority("test", now, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(made.Cert, made.Key)
	if err != nil {
		t.Fatal(err)
	}
	f := start(t, Options{TLS: &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}}})
	c := tls.Client(dial(t, f.addr), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if _, err := io.WriteString(c, "PRI * HTTP/2.0\r\n"); err != nil {
		t.Fatal(err)
	}
	got := (<-f.http2).(*Conn)
	if got.TLS() == nil || got.TLS().NegotiatedProtocol != "h2" {
		t.Errorf("the state of the connection is %+v", got.TLS())
	}
	// Who does not know that it is TLS is not handed on.
	plain := dial(t, f.addr)
	if _, err := io.WriteString(plain, "GET / HTTP/1.1\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(plain); err != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
	if len(f.http1) != 0 {
		t.Error("it was handed on")
	}
}
