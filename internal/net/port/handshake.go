package port

import (
	"errors"
	"net"

	"github.com/switchyard-dev/switchyard/internal/net/budget"
)

const (
	// maxHandshakeBytes has room for a long chain of certificates. crypto/tls would buffer 256 KiB.
	maxHandshakeBytes = 32 << 10
	// freeHandshakeBytes is part of the fixed cost of a connection.
	freeHandshakeBytes = 8 << 10
	// handshakeCopies counts the buffers for records and for messages, which both double as they grow.
	handshakeCopies = 4
)

var errLongHandshake = errors.New("the TLS handshake is larger than 32 KiB")

// handshake is the connection below TLS. It limits and counts what a client sends until finish is called.
type handshake struct {
	net.Conn
	account  *budget.Account
	hold     budget.Reservation
	bytes    int
	finished bool
}

func (h *handshake) Read(p []byte) (int, error) {
	if h.finished {
		return h.Conn.Read(p)
	}
	if h.bytes == maxHandshakeBytes {
		return 0, errLongHandshake
	}
	n, err := h.Conn.Read(p[:min(len(p), maxHandshakeBytes-h.bytes)])
	if h.bytes += n; h.bytes > freeHandshakeBytes {
		h.account.Charge(&h.hold, handshakeCopies*n)
	}
	return n, err
}

func (h *handshake) finish() {
	h.finished = true
	h.hold.Release()
}
