package budget

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Small is the size in bytes up to which a request may use the last quarter of a share.
const Small = 64 << 10

// limit is the budget of a node or of a connection.
type limit struct {
	share   int64 // bytes for each kind
	err     error
	refused prometheus.Counter
}

func newLimit(of, setting string, bytes int64, refused *prometheus.CounterVec) limit {
	return limit{
		share: bytes / shares, refused: refused.WithLabelValues(of),
		err: reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"setting": setting, "limit": strconv.FormatInt(bytes, 10)},
			"this %s has reached its memory limit for requests and responses; retry later, or send smaller requests", of),
	}
}

// ceiling returns how far a request of n bytes may fill a share.
func (l *limit) ceiling(n int64) int64 {
	if n <= Small {
		return l.share
	}
	return l.share / 4 * 3
}

func (l *limit) refuse() error {
	l.refused.Inc()
	return l.err
}

// amount is a number of bytes as each of the two limits counts it.
type amount struct{ node, connection int64 }

func (a *amount) add(b amount) {
	a.node += b.node
	a.connection += b.connection
}

// counted returns what a message of n bytes counts for. However small a budget is, the message must fit while there is no other,
// or its sender would retry forever.
func (p *Pool) counted(n int64) amount {
	return amount{node: min(n, p.node.share/3*2), connection: min(n, p.connection.share/3*2)}
}
