package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
)

// slowly passes a request on after a while, as a server with a slow disk would answer it.
func slowly(delay time.Duration) fault {
	return func(x *exchange) {
		select {
		case <-time.After(delay):
			pass(x)
		case <-x.r.Context().Done():
		}
	}
}

func TestAdd_getsPastAConnectionThatHasSilentlyDied(t *testing.T) {
	eachProducer(t, func(s *scene) {
		// Behind the proxy, Go uses gRPC.
		for _, to := range []string{s.server.Addr, s.proxy().address} {
			g := s.gateway(to)
			// An add that used up its timeout would outlast the test's patience.
			producer := s.adapter(settings{address: g.address, timeout: 3600})
			producer.add(echo(1))
			g.forget()
			producer.add(echo(2))
		}
		require.EqualValues(s, 4, s.describe().Counts.Ready)
	})
}

func TestAwait_getsPastAConnectionThatHasSilentlyDied(t *testing.T) {
	eachProducer(t, func(s *scene) {
		g := s.gateway(s.server.Addr)
		producer := s.adapter(settings{address: g.address, timeout: 3600})
		id := producer.add(echo(1))
		g.forget()
		s.worker(settings{})
		require.Equal(s, "completed", producer.do("await", id).State)
	})
}

func TestPurge_isSentOnceAfterAnIdleConnectionHasSilentlyDied(t *testing.T) {
	each(t, func(s *scene) {
		g := s.gateway(s.server.Addr)
		producer := s.adapter(settings{address: g.address, timeout: 3600})
		require.Empty(s, producer.try("counts").Error)
		s.add("echo", nil)
		g.forget()
		time.Sleep(1100 * time.Millisecond) // A slow machine only makes the connection more idle.
		producer.send(object{"op": "purge", "keep_dead_letters": true})
		purged := producer.receive()
		require.Empty(s, purged.Error)
		require.Equal(s, 1, purged.Count)
	}, choosesConnections)
}

func TestWorker_getsPastConnectionsThatHaveSilentlyDied(t *testing.T) {
	each(t, func(s *scene) {
		g := s.gateway(s.server.Addr)
		payload, open := s.gate()
		first := s.add("wait", payload, fragile)
		s.worker(settings{address: g.address, timeout: 3600})
		s.running(first)
		g.forget()
		open()
		s.ends(first, switchyard.TaskCompleted, 1)
		s.ends(s.add("echo", object{"value": 1}, fragile), switchyard.TaskCompleted, 1)
	})
}

func TestAdd_waitsForAServerThatIsMerelySlow(t *testing.T) {
	eachProducer(t, func(s *scene) {
		p := s.proxy()
		producer := s.adapter(settings{address: p.address})
		first := producer.add(echo(1))
		// Only the first request can succeed, so it must not be given up.
		p.next("add", slowly(6*time.Second))
		p.always(hang, "add")
		s.holds(first, producer.add(echo(2)))
	})
}
