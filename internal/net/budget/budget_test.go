package budget

import (
	"log/slog"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

const mib = 1 << 20

type client struct {
	*Account
	gone atomic.Bool
}

// withClients runs test in virtual time. The node has 16 MiB of each kind, and each client 8 MiB.
func withClients(t *testing.T, test func(t *testing.T, a, b, c *client)) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(Options{NodeBytes: 64 * mib, ConnectionBytes: 32 * mib, Timeout: time.Minute, RefusalsPerSecond: 100,
			Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry()})
		go p.Watch(t.Context())
		var all [3]client
		for i := range all {
			all[i].Account = p.Open("", func() { all[i].gone.Store(true) })
		}
		test(t, &all[0], &all[1], &all[2])
	})
}

// refusedBy returns the setting that an error names, or "" for no error.
func refusedBy(_ Reservation, err error) string {
	if err == nil {
		return ""
	}
	return reason.From(err).Meta()["setting"]
}

func TestWork_largeRequestsLeaveRoomForSmallOnes(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, c *client) {
		first, _ := a.Work(5 * mib)
		require.Equal(t, "connections.memory_bytes_each", refusedBy(a.Work(2*mib)))
		require.Empty(t, refusedBy(b.Work(7*mib)))
		require.Equal(t, "connections.memory_bytes", refusedBy(c.Work(Small+1)))
		require.Empty(t, refusedBy(c.Work(Small)))
		require.Empty(t, refusedBy(c.Receive(mib)))
		a.Close()
		require.NotEmpty(t, refusedBy(c.Work(mib)), "work outlives its connection")
		first.Release()
		require.Empty(t, refusedBy(c.Work(mib)))
	})
}

func TestWork_aRequestLargerThanTheBudgetFitsAlone(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, _ *client) {
		require.Empty(t, refusedBy(a.Work(100*mib)))
		require.NotEmpty(t, refusedBy(b.Work(100*mib)))
	})
}

func TestTransfers_onlyOneThatTakesTooLongClosesItsConnection(t *testing.T) {
	withClients(t, func(t *testing.T, stuck, busy, polling *client) {
		late, _ := stuck.Receive(1)
		require.Empty(t, refusedBy(polling.Work(1)))
		var last Reservation
		for second := range 100 {
			require.Equal(t, second > 60, stuck.gone.Load())
			next, _ := busy.Receive(1)
			last.Release()
			last = next
			time.Sleep(time.Second)
		}
		require.False(t, busy.gone.Load() || polling.gone.Load())
		last.Release()
		late.Release()
		require.Zero(t, busy.pool.used[transfer].Load())
	})
}

func TestTransfers_responsesDisplaceTheSlowestClient(t *testing.T) {
	withClients(t, func(t *testing.T, slow, b, c *client) {
		slow.Charge(new(Reservation), 5*mib)
		time.Sleep(time.Second)
		b.Charge(new(Reservation), 6*mib)
		c.Charge(new(Reservation), 6*mib)
		require.True(t, slow.gone.Load())
		require.False(t, b.gone.Load() || c.gone.Load())
		c.Charge(new(Reservation), 3*mib)
		require.True(t, c.gone.Load(), "it has exceeded its own budget")
	})
}

func TestTransfers_aTinyOneGivesWayOnlyWhenItIsStuck(t *testing.T) {
	for age, closed := range map[time.Duration]bool{2 * tick: false, 2 * crowdedTimeout: true} {
		withClients(t, func(t *testing.T, tiny, b, c *client) {
			tiny.Charge(new(Reservation), 100)
			time.Sleep(age)
			for range 2 {
				b.Charge(new(Reservation), 4*mib)
				c.Charge(new(Reservation), 4*mib)
			}
			require.True(t, b.gone.Load() || c.gone.Load())
			require.Equal(t, closed, tiny.gone.Load(), age)
		})
	}
}

func TestTransfers_slowSendersGiveWayWhenOthersAreRefused(t *testing.T) {
	withClients(t, func(t *testing.T, a, b, c *client) {
		require.Empty(t, refusedBy(a.Receive(6*mib))+refusedBy(b.Receive(6*mib)))
		time.Sleep(2 * crowdedTimeout)
		require.NotEmpty(t, refusedBy(c.Receive(mib)))
		time.Sleep(2 * tick)
		require.Empty(t, refusedBy(c.Receive(mib)))
	})
}

func TestTransfers_theOwnerThatHoldsTheMostGivesWay(t *testing.T) {
	withClients(t, func(t *testing.T, honest, a, b *client) {
		honest.SetOwner("honest")
		require.Empty(t, refusedBy(honest.Receive(mib)))
		time.Sleep(2 * crowdedTimeout)
		require.Empty(t, refusedBy(a.Receive(6*mib))+refusedBy(b.Receive(5*mib)))
		require.NotEmpty(t, refusedBy(b.Receive(mib)))
		time.Sleep(2 * tick)
		require.False(t, honest.gone.Load(), "it is the slowest, but holds little")
		require.Empty(t, refusedBy(honest.Receive(mib)))
		require.True(t, a.gone.Load())
		require.False(t, b.gone.Load())
	})
}

func TestTransfers_aFloodThatOutrunsEvictionsSparesOtherOwners(t *testing.T) {
	withClients(t, func(t *testing.T, honest, _, _ *client) {
		honest.SetOwner("honest")
		honest.Charge(new(Reservation), 100)
		p := honest.pool
		// Another connection takes the memory of each closed one at once.
		replace := func() {
			go p.Open("", func() {}).Charge(new(Reservation), 4*mib)
			for p.used[transfer].Load() < 16*mib {
				runtime.Gosched()
			}
		}
		for range 4 {
			p.Open("", replace).Charge(new(Reservation), 4*mib)
			time.Sleep(time.Second)
		}
		require.False(t, honest.gone.Load())
		require.LessOrEqual(t, p.used[transfer].Load(), p.node.share)
	})
}

func TestWaste_pausesTheOffenderAndItsNewConnectionsOnly(t *testing.T) {
	withClients(t, func(t *testing.T, offender, neighbour, _ *client) {
		p, began := offender.pool, time.Now()
		for range 1000 {
			time.Sleep(offender.Pause())
			offender.Waste(0)
		}
		require.Equal(t, 10*time.Second-freeDebt, time.Since(began)+offender.Pause())
		offender.Waste(1000 * mib)
		require.Equal(t, maxPause, offender.Pause())
		require.Equal(t, maxPause, p.Open("", nil).Pause())
		require.Zero(t, neighbour.Pause())
		require.Zero(t, p.Open("elsewhere", nil).Pause())
		time.Sleep(freeDebt + maxPause + tick)
		synctest.Wait()
		require.Empty(t, p.debts.paidAt)
	})
}

func TestWaste_includesResponsesThatWereNeverRead(t *testing.T) {
	withClients(t, func(t *testing.T, a, _, _ *client) {
		a.Charge(new(Reservation), 5*mib)
		a.Charge(new(Reservation), 5*mib)
		require.Positive(t, a.pool.Open("", nil).Pause())
	})
}

func TestKeep_strangersShareASmallPartWithoutATimeout(t *testing.T) {
	withClients(t, func(t *testing.T, owned, early, late *client) {
		owned.Keep(3 * mib)
		owned.SetOwner("a")
		first := early.Keep(2 * mib)
		time.Sleep(2 * time.Minute)
		require.False(t, early.gone.Load())
		second := late.Keep(3 * mib)
		require.Equal(t, []bool{false, true, false}, []bool{owned.gone.Load(), early.gone.Load(), late.gone.Load()})
		first.Release()
		second.Release()
		require.Zero(t, late.pool.keptByUnauthenticated.Load())
		require.EqualValues(t, 3*mib, late.pool.used[transfer].Load())
	})
}
