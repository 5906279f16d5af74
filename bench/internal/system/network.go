package system

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/relay"
)

// headerBytes is what IPv4 and TCP with timestamps add to a segment.
const headerBytes = 52

// Network is what lies between the nodes of a cluster. Clients do not use it.
type Network struct {
	// Delay is added in each direction.
	Delay time.Duration

	listening []string
	relays    []net.Listener
}

// join takes the address at which a node listens for the others, and returns the one that they must dial.
func (n *Network) join(addr string) (string, error) {
	n.listening = append(n.listening, addr)
	if n.Delay == 0 {
		return addr, nil
	}
	return n.relay(addr, relay.Delayed(n.Delay))
}

func (n *Network) relay(addr string, pass func(io.Writer, io.Reader)) (string, error) {
	l, err := relay.Listen(addr, pass)
	if err != nil {
		return "", err
	}
	n.relays = append(n.relays, l)
	return l.Addr().String(), nil
}

// Bytes returns what the open TCP connections between nodes have carried in both directions, with headers.
func (n *Network) Bytes() (sum int64, err error) {
	if len(n.listening) == 0 {
		return 0, nil
	}
	out, err := exec.Command("ss", "-tinH", "src "+strings.Join(n.listening, " or src ")).Output()
	if err != nil {
		return 0, fmt.Errorf("count the bytes between nodes with ss, from iproute2: %w", err)
	}
	weights := map[string]int64{"bytes_sent": 1, "bytes_received": 1, "segs_out": headerBytes, "segs_in": headerBytes}
	for field := range strings.FieldsSeq(string(out)) {
		name, value, _ := strings.Cut(field, ":")
		if v, err := strconv.ParseInt(value, 10, 64); err == nil {
			sum += weights[name] * v
		}
	}
	return sum, nil
}

// Close ends the relays.
func (n *Network) Close() {
	for _, l := range n.relays {
		l.Close()
	}
}
