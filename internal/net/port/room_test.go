package port

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
)

// connect returns the port's side of a new connection, which is an unauthenticated client's if owner is empty.
func (f *fixture) connect(t *testing.T, owner string) *Conn {
	hostile.Send(t, f.addr, []byte("GET"))
	c := (<-f.http1).(*Conn)
	t.Cleanup(func() { c.Close() })
	if owner != "" {
		c.Trust(owner)
	}
	return c
}

func TestPort_theOwnerWithTheMostConnectionsGivesWay(t *testing.T) {
	for _, o := range []Options{{Distrust: true, MaxConns: 32}, {Distrust: true, MaxConnsPerAddress: 32}} {
		f := start(t, o)
		var kept []*Conn
		for _, owner := range []string{"greedy", "modest", "modest", ""} {
			kept = append(kept, f.connect(t, owner))
			for range 32 {
				f.connect(t, "greedy")
			}
		}
		for _, c := range kept {
			require.NoError(t, c.Life().Err())
		}
		require.Equal(t, 32, f.count())
	}
}

func TestPort_strangersHaveALimitOfTheirOwn(t *testing.T) {
	f := start(t, Options{Distrust: true, MaxUnauthenticated: 2})
	trusted, oldest := f.connect(t, "owner"), f.connect(t, "")
	f.connect(t, "")
	require.NoError(t, oldest.Life().Err())
	f.connect(t, "")
	require.Error(t, oldest.Life().Err())
	require.NoError(t, trusted.Life().Err())
}

// sending returns a connection on which data arrives.
func sending(t *testing.T, data []byte) net.Conn {
	ours, theirs := net.Pipe()
	t.Cleanup(func() { ours.Close() })
	go func() { _, _ = theirs.Write(data) }()
	return ours
}

func TestPort_longHandshakesAreCutOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := &Port{opts: Options{TLS: &tls.Config{}, HelloTimeout: time.Second}}
		_, err := p.protocolOf(&Conn{raw: sending(t, hostile.Handshake(48))})
		require.ErrorIs(t, err, errLongHandshake)
	})
}

func TestPort_callsOfUnauthenticatedArePaced(t *testing.T) {
	data := hostile.Streams(3*unauthenticatedCalls, "/a/b", nil, false)
	for stranger, want := range map[bool]time.Duration{true: 2 * unauthenticatedPeriod, false: 0} {
		for _, size := range []int{1, 7, len(data)} {
			bubble.Test(t, func(t *testing.T) {
				c := &Conn{Conn: sending(t, data), life: t.Context(), frames: newFrames()}
				c.unauthenticated.Store(stranger)
				began, got := time.Now(), make([]byte, len(data))
				for i := 0; i < len(got); i += size {
					_, err := io.ReadFull(c, got[i:min(i+size, len(got))])
					require.NoError(t, err)
				}
				require.Equal(t, data, got)
				require.Equal(t, want, time.Since(began))
			})
		}
	}
}

func TestPort_framesOfUnauthenticatedArePaced(t *testing.T) {
	for stranger, want := range map[bool]time.Duration{true: 2 * unauthenticatedPeriod, false: 0} {
		bubble.Test(t, func(t *testing.T) {
			c, began := &Conn{life: t.Context()}, time.Now()
			c.unauthenticated.Store(stranger)
			for range 3 * unauthenticatedCalls {
				require.NoError(t, c.Pace())
			}
			require.Equal(t, want, time.Since(began))
		})
	}
}
