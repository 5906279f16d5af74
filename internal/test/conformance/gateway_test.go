package conformance

import (
	"io"
	"net"
	"sync"
	"sync/atomic"

	"github.com/stretchr/testify/require"
)

// gateway passes on TCP connections, and can lose them as a NAT gateway does. Behind it, the Go SDK keeps its own transport.
type gateway struct {
	address string

	mu    sync.Mutex
	flows []*conn
}

func (s *scene) gateway(to string) *gateway {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(s, err)
	g := &gateway{address: listener.Addr().String()}
	s.Cleanup(func() {
		listener.Close()
		g.reset()
	})
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go g.serve(near, to)
		}
	}()
	return g
}

func (g *gateway) serve(client net.Conn, to string) {
	defer client.Close()
	server, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer server.Close()
	var forgotten atomic.Bool
	near := &conn{client, &forgotten}
	g.mu.Lock()
	g.flows = append(g.flows, near)
	g.mu.Unlock()
	go func() {
		_, _ = io.Copy(client, &conn{server, &forgotten})
		if !forgotten.Load() {
			client.Close()
		}
	}()
	_, _ = io.Copy(server, near)
}

// forget makes the open connections silent. New ones work.
func (g *gateway) forget() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, flow := range g.flows {
		flow.frozen.Store(true)
	}
}

// reset closes the open connections.
func (g *gateway) reset() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, flow := range g.flows {
		flow.Close()
	}
}
