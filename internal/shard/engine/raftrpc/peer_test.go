package raftrpc

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// pingHeader begins an HTTP/2 ping that is not an answer: 8 bytes, type 6, no flags, stream 0.
var pingHeader = []byte{0, 0, 8, 6, 0, 0, 0, 0, 0}

// pingCounter counts the pings that are written to a connection.
type pingCounter struct {
	net.Conn
	pings *atomic.Int64
}

func (c pingCounter) Write(b []byte) (int, error) {
	c.pings.Add(int64(bytes.Count(b, pingHeader)))
	return c.Conn.Write(b)
}

func TestPeer_answersCauseNoPings(t *testing.T) {
	var pings atomic.Int64
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return pingCounter{c, &pings}, nil
	}
	a := start(t, "a", "c1", func(o *Options) {
		o.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial)}
	})
	a.lead(t)
	a.add(t, start(t, "b", "", nil))
	const commands = 20
	for range commands {
		a.apply(t, []byte("command"))
	}
	if n := pings.Load(); n > 0 {
		t.Errorf("the master sent %d pings for %d commands", n, commands)
	}
}

func TestPeer_getsOneHeartbeatInEachPeriod(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tr, err := New(Options{ID: "a", ReplicaSet: "set-1", Address: "a"})
		require.NoError(t, err)
		defer tr.Close()
		tr.Attach(&node{})
		const period = 60 * time.Millisecond
		tr.PaceHeartbeats(period)
		p, err := tr.peer("b", "b")
		require.NoError(t, err)
		for _, raftsPause := range []time.Duration{period / 2, period - 1} {
			beats := 0
			for end := time.Now().Add(100 * period); time.Now().Before(end); beats++ {
				time.Sleep(raftsPause)
				require.NoError(t, p.awaitBeat(1))
			}
			require.InDelta(t, 100, beats, 2)
		}
	})
}
