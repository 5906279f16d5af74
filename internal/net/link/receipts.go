package link

import "time"

// A ping can be queued behind megabytes of requests, in buffers that its sender cannot see. So the server of a shared connection
// sends a pong by itself for each receiptBytes that it reads, unless it has written something within receiptPause. Clients of all
// releases ignore it.
const (
	receiptBytes = 32 << 10
	receiptPause = 250 * time.Millisecond
)

// receipts is the reader under the buffer of such a connection.
type receipts struct {
	conn       *conn
	unanswered int // bytes
	// greeted is set once the server has sent its preface, which must come first.
	greeted bool
}

func (r *receipts) Read(p []byte) (int, error) {
	n, err := r.conn.Conn.Read(p)
	r.unanswered += n
	if r.unanswered < receiptBytes || !r.greeted {
		return n, err
	}
	r.unanswered = 0
	if time.Now().UnixNano()-r.conn.lastWrite.Load() > int64(receiptPause) {
		_ = r.conn.send(kindPong, 0) // A failure ends the connection.
	}
	return n, err
}
