package network

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

const port = 80

// pair is two hosts that both listen.
type pair struct {
	*Network
	t         *testing.T
	a, b      *Host
	listeners map[*Host]net.Listener
}

func withPair(t *testing.T, test func(p pair)) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		p := pair{Network: New(func() time.Duration { return time.Since(began) }, time.Millisecond, 1), t: t, listeners: map[*Host]net.Listener{}}
		p.a = p.Host(netip.MustParseAddr("10.0.0.1"))
		p.b = p.Host(netip.MustParseAddr("10.0.0.2"))
		for _, h := range []*Host{p.a, p.b} {
			l, err := h.Listen(h.Address(port))
			require.NoError(t, err)
			p.listeners[h] = l
		}
		test(p)
	})
}

func (p pair) dial(from, to *Host) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return from.Dial(ctx, to.Address(port))
}

func (p pair) connect(from, to *Host) (client, server net.Conn) {
	client, err := p.dial(from, to)
	require.NoError(p.t, err)
	server, err = p.listeners[to].Accept()
	require.NoError(p.t, err)
	return client, server
}

func send(c net.Conn, text string) { _, _ = io.WriteString(c, text) }

func read(c net.Conn, within time.Duration) (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(within))
	b := make([]byte, 100)
	n, err := c.Read(b)
	return string(b[:n]), err
}

func TestConn_deliversInOrderAndThenTheClose(t *testing.T) {
	withPair(t, func(p pair) {
		client, server := p.connect(p.a, p.b)
		for _, part := range []string{"one ", "two ", "three"} {
			send(client, part)
		}
		require.NoError(t, client.Close())
		all, err := io.ReadAll(server)
		require.NoError(t, err)
		require.Equal(t, "one two three", string(all))
	})
}

func TestConn_blocksTheWriterWhenNobodyReads(t *testing.T) {
	withPair(t, func(p pair) {
		client, server := p.connect(p.a, p.b)
		_, err := client.Write(make([]byte, maxWindow))
		require.NoError(t, err)
		_ = client.SetWriteDeadline(time.Now().Add(time.Minute))
		_, err = client.Write([]byte("more"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)

		_ = client.SetWriteDeadline(time.Time{})
		go func() { _, _ = read(server, time.Second) }()
		_, err = client.Write([]byte("more"))
		require.NoError(t, err)
	})
}

func TestFault_affectsOldAndNewConnections(t *testing.T) {
	for name, c := range map[string]struct {
		effect Effect
		// old is the error of a read on an existing connection, and fresh that of a dial or else of the first read.
		old, fresh error
		// reverse says whether connections in the other direction work.
		reverse bool
	}{
		"drop":             {Drop, os.ErrDeadlineExceeded, context.DeadlineExceeded, false},
		"silence":          {Silence, os.ErrDeadlineExceeded, context.DeadlineExceeded, true},
		"refuse":           {Refuse, syscall.ECONNRESET, syscall.ECONNREFUSED, true},
		"accept and close": {AcceptAndClose, io.EOF, io.EOF, true},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(p pair) {
				client, server := p.connect(p.a, p.b)
				back, accepted := p.connect(p.b, p.a)
				heal := p.Inject(Fault{From: p.a, To: p.b, Effect: c.effect})
				require.False(t, p.CanCall(p.a, p.b, port))
				require.Equal(t, c.reverse, p.CanCall(p.b, p.a, port))

				send(server, "x")
				_, err := read(client, time.Second)
				require.ErrorIs(t, err, c.old)
				fresh, err := p.dial(p.a, p.b)
				if err == nil {
					_, err = read(fresh, time.Second)
				}
				require.ErrorIs(t, err, c.fresh)
				send(accepted, "x")
				_, err = read(back, time.Second)
				require.Equal(t, c.reverse, err == nil)

				heal()
				p.connect(p.a, p.b)
			})
		})
	}
}

func TestConn_resumesOnlyAtTheNextRetransmission(t *testing.T) {
	withPair(t, func(p pair) {
		client, server := p.connect(p.a, p.b)
		heal := p.Inject(Fault{From: p.a, To: p.b, Effect: Drop})
		sent := time.Now()
		send(client, "late")
		time.Sleep(13 * time.Second)
		heal()
		text, err := read(server, time.Minute)
		require.NoError(t, err)
		require.Equal(t, "late", text)
		require.InDelta(t, 25.4, time.Since(sent).Seconds(), 0.01)
	})
}

func TestForget_silencesOldConnectionsForGoodButNotNewOnes(t *testing.T) {
	withPair(t, func(p pair) {
		client, server := p.connect(p.a, p.b)
		p.Forget(p.b, p.a, func() bool { return true })
		send(client, "x")
		_, err := read(server, time.Hour)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		client, server = p.connect(p.a, p.b)
		send(client, "x")
		_, err = read(server, time.Second)
		require.NoError(t, err)
	})
}

func TestHost_thatWasKilledClosesAndRefuses(t *testing.T) {
	withPair(t, func(p pair) {
		client, _ := p.connect(p.a, p.b)
		p.b.CloseAll()
		_, err := read(client, time.Second)
		require.ErrorIs(t, err, io.EOF)
		_, err = p.dial(p.a, p.b)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
	})
}

func TestHost_withoutPowerIsSilentAndResetsWhenItIsBack(t *testing.T) {
	withPair(t, func(p pair) {
		busy, _ := p.connect(p.a, p.b)
		idle, _ := p.connect(p.a, p.b)
		p.b.PowerOff()
		send(busy, "x")
		_, err := read(busy, 3*time.Second)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		p.b.PowerOn()
		for _, c := range []net.Conn{busy, idle} {
			_, err = read(c, time.Minute)
			require.ErrorIs(t, err, syscall.ECONNRESET)
		}
	})
}

func TestInbox_losesDatagramsInTheDirectionThatDrops(t *testing.T) {
	withPair(t, func(p pair) {
		a, _ := p.a.ListenUDP(port)
		b, _ := p.b.ListenUDP(port)
		heal := p.Inject(Fault{From: p.a, To: p.b, Effect: Drop})
		a.Send([]byte("lost"), netip.MustParseAddrPort(p.b.Address(port)))
		b.Send([]byte("back"), netip.MustParseAddrPort(p.a.Address(port)))
		data, from, _ := a.Receive()
		require.Equal(t, "back", string(data))
		heal()
		a.Send([]byte("again"), from)
		data, _, _ = b.Receive()
		require.Equal(t, "again", string(data))
	})
}
