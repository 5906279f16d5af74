package budget

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// read starts a call that holds 4 MiB for a millisecond, and reports its method or the setting that has refused it.
func (c *client) read(ctx context.Context, method string, outcomes chan<- string) {
	go func() {
		h, err := c.Reserve(ctx, method, &Reservation{}, 4*mib)
		if err != nil {
			outcomes <- refusedBy(h, err)
			return
		}
		time.Sleep(time.Millisecond)
		outcomes <- method
		h.Release()
	}()
	synctest.Wait()
}

func TestReserve_aFloodOfOneMethodLeavesRoomAndTurnsForOtherCalls(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, c *client) {
		outcomes := make(chan string, 1000)
		for _, f := range []struct {
			*client
			limit string
		}{{a, "connections.memory_bytes_each"}, {b, "connections.memory_bytes"}} {
			for len(outcomes) == 0 {
				f.read(t.Context(), "get", outcomes)
			}
			require.Equal(t, f.limit, <-outcomes)
		}
		c.read(t.Context(), "list", outcomes)
		add, err := c.Work(2 * mib)
		require.NoError(t, err)
		add.Release()
		var order string
		for range 1 + int(a.pool.turns.count()) {
			order += <-outcomes + " "
		}
		require.Equal(t, "get get list "+strings.Repeat("get ", 203), order)
		synctest.Wait()
		require.Zero(t, a.pool.used[work].Load())
		require.Zero(t, a.pool.turns.turnBytes)
	})
}

func TestReserve_waitsOnlyBrieflyForOtherWork(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, c *client) {
		first, _ := a.Work(6 * mib)
		require.Empty(t, refusedBy(b.Work(6*mib)))
		small, err := c.Reserve(t.Context(), "get", &Reservation{}, mib)
		require.NoError(t, err, "large requests leave some room")
		small.Release()

		outcomes := make(chan string)
		ctx, cancel := context.WithCancel(t.Context())
		c.read(ctx, "get", outcomes)
		c.read(t.Context(), "get", outcomes)
		cancel()
		<-outcomes
		require.EqualValues(t, 1, a.pool.turns.count())
		require.Equal(t, "connections.memory_bytes", <-outcomes)

		c.read(t.Context(), "get", outcomes)
		first.Release()
		require.Equal(t, "get", <-outcomes)
	})
}

func TestLinger_leavesRoomForOtherWork(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, c *client) {
		first, _ := a.Linger(4 * mib)
		require.Empty(t, refusedBy(b.Linger(4*mib)))
		require.Equal(t, "connections.memory_bytes", refusedBy(c.Linger(1)))
		require.Empty(t, refusedBy(c.Work(3*mib)))
		first.Release()
		require.Empty(t, refusedBy(c.Linger(1)))
	})
}
