//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// wires stand between the nodes: each node is reached through a relay, which finds out whose
// process has the other end of a connection. So what one node says to another can be held up or
// slowed down, in one direction too.
//
// A cut wire is silent, as one that loses all packets is: connections stay open, carry nothing,
// and go on when it is healed. Gossip has wires of its own, see gossipOf.
type wires struct {
	mu      sync.Mutex
	changed *sync.Cond // a wire was healed, or all are closed
	closed  bool
	pids    map[int]string    // the nodes that run
	senders map[string]string // the nodes by the address from which they gossip
	ways    map[way]*state
	open    map[io.Closer]way // with the way of a connection that a node has made
	done    sync.WaitGroup
}

// way is one direction between two nodes.
type way struct{ from, to string }

type state struct {
	cuts  int
	delay time.Duration // of each piece that is carried
}

// gossipOf is the name of a node's end of the wires that carry gossip.
func gossipOf(node string) string { return node + "~" }

func newWires() *wires {
	w := &wires{pids: map[int]string{}, senders: map[string]string{}, ways: map[way]*state{}, open: map[io.Closer]way{}}
	w.changed = sync.NewCond(&w.mu)
	return w
}

// close ends everything and waits until it has ended.
func (w *wires) close() {
	w.mu.Lock()
	w.closed = true
	for c := range w.open {
		c.Close()
	}
	w.mu.Unlock()
	w.changed.Broadcast()
	w.done.Wait()
}

// keep remembers what to close at the end; false when that has come already.
func (w *wires) keep(c io.Closer) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		c.Close()
		return false
	}
	w.open[c] = way{}
	return true
}

func (w *wires) drop(c io.Closer) {
	c.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.open, c)
}

// runs notes which process a node is.
func (w *wires) runs(node string, pid int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p, n := range w.pids {
		if n == node {
			delete(w.pids, p)
		}
	}
	w.pids[pid] = node
}

func (w *wires) change(ways []way, do func(*state)) {
	w.mu.Lock()
	for _, x := range ways {
		if w.ways[x] == nil {
			w.ways[x] = &state{}
		}
		do(w.ways[x])
	}
	w.mu.Unlock()
	w.changed.Broadcast()
}

// cut silences ways until heal is called.
func (w *wires) cut(ways ...way) (heal func()) {
	w.change(ways, func(s *state) { s.cuts++ })
	return sync.OnceFunc(func() { w.change(ways, func(s *state) { s.cuts-- }) })
}

// slow delays what goes these ways until heal is called.
func (w *wires) slow(by time.Duration, ways ...way) (heal func()) {
	w.change(ways, func(s *state) { s.delay += by })
	return sync.OnceFunc(func() { w.change(ways, func(s *state) { s.delay -= by }) })
}

// reset breaks the connections that were made along a way, and counts them. What the caller has sent may still arrive.
func (w *wires) reset(x way) (broken int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c, made := range w.open {
		if made == x {
			c.Close()
			broken++
		}
	}
	return broken
}

// pass waits as long as the way is slow or cut.
func (w *wires) pass(x way) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.ways[x]; s != nil && s.delay > 0 {
		delay := s.delay
		w.mu.Unlock()
		time.Sleep(delay)
		w.mu.Lock()
	}
	for !w.closed && w.ways[x] != nil && w.ways[x].cuts > 0 {
		w.changed.Wait()
	}
}

// front relays connections from an address to a node's port.
func (w *wires) front(node, at, port string) error { return w.listen(node, at, port, w.caller) }

// clients is the name of the far end of the wires that frontClients makes.
const clients = "clients"

// frontClients is front for callers that are no nodes.
func (w *wires) frontClients(node, at, port string) error {
	return w.listen(node, at, port, func(net.Conn) (string, error) { return clients, nil })
}

// otherNodes is the name of the far end of the wires that frontNodes makes.
const otherNodes = "other nodes"

// frontNodes is front for those who need not tell the callers apart, which takes a search.
func (w *wires) frontNodes(node, at, port string) error {
	return w.listen(node, at, port, func(net.Conn) (string, error) { return otherNodes, nil })
}

func (w *wires) listen(node, at, port string, caller func(net.Conn) (string, error)) error {
	l, err := net.Listen("tcp", at)
	if err != nil {
		return err
	}
	if !w.keep(l) {
		return net.ErrClosed
	}
	w.done.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed
			}
			w.done.Go(func() { w.relay(c, node, port, caller) })
		}
	})
	return nil
}

// frontGossip relays gossip: packets, which are sent from the port where their sender listens, and
// connections.
func (w *wires) frontGossip(node, at, port string) error {
	if err := w.front(gossipOf(node), at, port); err != nil {
		return err
	}
	in, err := net.ListenPacket("udp", at)
	if err != nil {
		return err
	}
	to, err := net.ResolveUDPAddr("udp", port)
	if err != nil {
		return err
	}
	w.mu.Lock()
	w.senders[port] = gossipOf(node)
	w.mu.Unlock()
	if !w.keep(in) {
		return net.ErrClosed
	}
	w.done.Go(func() {
		for buf := make([]byte, 64<<10); ; {
			n, from, err := in.ReadFrom(buf)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil {
				continue // the node is down, which the last packet to it has told
			}
			w.mu.Lock()
			s := w.ways[way{w.senders[from.String()], gossipOf(node)}]
			lost := s != nil && s.cuts > 0
			w.mu.Unlock()
			if !lost {
				_, _ = in.WriteTo(buf[:n], to) // packets may get lost
			}
		}
	})
	return nil
}

func (w *wires) relay(left net.Conn, to, port string, caller func(net.Conn) (string, error)) {
	if !w.keep(left) {
		return
	}
	defer w.drop(left)
	from, err := caller(left)
	if err != nil {
		return // it has ended already
	}
	if strings.HasSuffix(to, gossipOf("")) {
		from = gossipOf(from)
	}
	w.mu.Lock()
	w.open[left] = way{from, to}
	w.mu.Unlock()
	w.pass(way{from, to})
	right, err := net.DialTimeout("tcp", port, time.Second)
	if err != nil || !w.keep(right) {
		return
	}
	defer w.drop(right)
	var back sync.WaitGroup
	back.Go(func() { w.carry(left, right, way{to, from}) })
	w.carry(right, left, way{from, to})
	back.Wait()
}

// carry copies what goes one way. An end is carried too, so it is not noticed while the way is cut.
func (w *wires) carry(dst, src net.Conn, x way) {
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		w.pass(x)
		if n > 0 {
			if _, werr := dst.Write(buf[:n]); werr != nil {
				src.Close()
				return
			}
		}
		if errors.Is(err, io.EOF) {
			if t, ok := dst.(*net.TCPConn); ok {
				_ = t.CloseWrite() // an error means that it is closed
			}
			return
		}
		if err != nil {
			dst.Close()
			return
		}
	}
}

var errStranger = errors.New("no node has the other end of the connection")

// caller finds the node at the other end of a connection.
func (w *wires) caller(c net.Conn) (string, error) {
	inode, err := inodeOf(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
	if err != nil {
		return "", err
	}
	socket := fmt.Sprintf("socket:[%d]", inode)
	// The search takes a while on a busy machine, and must not hold up what others say meanwhile.
	w.mu.Lock()
	pids := maps.Clone(w.pids)
	w.mu.Unlock()
	for pid, node := range pids {
		fds, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // fails only for a bad pattern
		for _, fd := range fds {
			if name, err := os.Readlink(fd); err == nil && name == socket {
				return node, nil
			}
		}
	}
	return "", errStranger
}

// inodeOf finds the socket that is bound to one address and connected to another; see sock_diag(7). Searching
// /proc/net/tcp instead takes so long on a machine with many sockets that it stalls all wires.
func inodeOf(addr, peer *net.TCPAddr) (uint32, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, err
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	request := diagRequest{Family: unix.AF_INET, Protocol: unix.IPPROTO_TCP, Cookie: math.MaxUint64}
	request.Len, request.Type, request.Flags = uint32(binary.Size(request)), unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_REQUEST
	for i, end := range []*net.TCPAddr{addr, peer} {
		binary.BigEndian.PutUint16(request.Ports[i][:], uint16(end.Port))
		copy(request.IPs[i][:], end.IP.To4())
	}
	if err := binary.Write(kernel, binary.NativeEndian, request); err != nil {
		return 0, err
	}
	var answer struct {
		unix.NlMsghdr
		_     [68]byte
		Inode uint32
	}
	// An error message repeats the request, so it is long enough too.
	if err := binary.Read(kernel, binary.NativeEndian, &answer); err != nil || answer.Type != request.Type {
		return 0, errors.Join(errStranger, err)
	}
	return answer.Inode, nil
}

// diagRequest is a netlink message with an inet_diag_req_v2 for a single socket.
type diagRequest struct {
	unix.NlMsghdr
	Family, Protocol uint8
	_                [6]byte
	Ports            [2][2]byte
	IPs              [2][16]byte
	_                uint32
	Cookie           uint64 // all ones for any
}
