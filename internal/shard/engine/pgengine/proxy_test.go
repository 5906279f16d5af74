package pgengine

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// proxy stands between a member and PostgreSQL, and passes on whole messages.
type proxy struct {
	url string
	// trap is sprung by the next statement that contains its text.
	trap atomic.Pointer[trap]
	// frozen holds back everything while it is locked.
	frozen sync.RWMutex
}

// trap breaks a connection in the middle of a statement.
type trap struct {
	text string
	// after is how many messages pass: first those of the client, then those of the server.
	after int
	// hang leaves the server's end open, as a machine does that has vanished.
	hang bool
	// sprung gets the types of the messages that have passed.
	sprung chan string
}

func newProxy(t *testing.T, server *pgtest.Server) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	p := &proxy{url: strings.Replace(server.URL(), server.Addr(), l.Addr().String(), 1)}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go p.serve(t.Context(), client, server.Addr())
		}
	}()
	return p
}

// message reads one, with its type unless it is the first of the connection.
func message(r *bufio.Reader, typed int) ([]byte, error) {
	head, err := r.Peek(typed + 4)
	if err != nil {
		return nil, err
	}
	m := make([]byte, typed+int(binary.BigEndian.Uint32(head[typed:])))
	_, err = io.ReadFull(r, m)
	return m, err
}

// exchange reads the messages of one side up to the one after which it waits for the other.
func exchange(r *bufio.Reader, last func(m []byte) bool) (all [][]byte, err error) {
	for {
		m, err := message(r, 1)
		if err != nil {
			return nil, err
		}
		if all = append(all, m); last(m) {
			return all, nil
		}
	}
}

func (p *proxy) serve(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	fromClient, fromServer := bufio.NewReader(client), bufio.NewReader(server)
	first, err := message(fromClient, 0)
	if err != nil {
		return
	}
	var sprung *trap
	var passed []byte
	pass := func(to net.Conn, messages [][]byte) bool {
		p.frozen.RLock()
		defer p.frozen.RUnlock()
		for _, m := range messages {
			if sprung != nil && len(passed) == sprung.after {
				return false
			}
			if _, err := to.Write(m); err != nil {
				return false
			}
			if sprung != nil {
				passed = append(passed, m[0])
			}
		}
		return sprung == nil || len(passed) < sprung.after && to == server
	}
	for request := [][]byte{first}; pass(server, request); {
		// The server waits after ReadyForQuery, and after a question about the password.
		answer, err := exchange(fromServer, func(m []byte) bool { return m[0] == 'Z' || m[0] == 'R' && m[8] != 0 && m[8] != 12 })
		if err != nil || !pass(client, answer) {
			break
		}
		if request, err = exchange(fromClient, func(m []byte) bool { return strings.Contains("SQpX", string(m[0])) }); err != nil {
			break
		}
		if trap := p.trap.Load(); trap != nil && len(request) > 3 && bytes.Contains(bytes.Join(request, nil), []byte(trap.text)) && p.trap.CompareAndSwap(trap, nil) {
			sprung = trap
		}
	}
	if sprung != nil {
		_ = client.Close()
		if sprung.sprung <- string(passed); sprung.hang {
			<-ctx.Done()
		}
	}
}
