package slots

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type part struct {
	*Holder
	Load
}

// queue plays the partitions of a queue and their root.
type queue struct {
	limit   int
	parts   []part
	ledger  *Ledger
	tickets uint64
	now     int64
}

func newQueue(limit, partitions int) *queue {
	q := &queue{limit: limit, parts: make([]part, partitions)}
	for n := range q.parts {
		q.parts[n].Holder = NewHolder(limit, 0)
	}
	q.newRoot()
	return q
}

func (q *queue) newRoot() {
	q.ledger = &Ledger{}
	q.ledger.Reset(q.limit, int32(len(q.parts)))
}

func (q *queue) leased() (n int) {
	for _, p := range q.parts {
		n += p.Leased
	}
	return n
}

func (p *part) lease() bool {
	if p.Polled == 0 || p.Free(p.Leased) == 0 {
		return false
	}
	p.Use()
	p.Load = Load{p.Leased + 1, p.Ready - 1, p.Polled - 1}
	return true
}

func (q *queue) collect(n int32) Report {
	q.tickets++
	return q.parts[n].Collect(q.parts[n].Load, q.tickets)
}

// settle serves polls and runs rounds without faults until nobody calls. It returns the number of rounds.
func (q *queue) settle(t *testing.T) (rounds int) {
	for ; ; rounds++ {
		require.Less(t, rounds, 20, "rounds cause each other")
		callers := map[int32]bool{}
		for n := range q.parts {
			p := &q.parts[n]
			for p.lease() {
			}
			if p.Answered(); p.Call(q.now, p.Load) {
				callers[int32(n)] = true
			}
		}
		if len(callers) == 0 {
			return rounds
		}
		for _, n := range slices.Sorted(maps.Keys(q.ledger.Begin(callers))) {
			q.ledger.Collected(n, q.collect(n))
		}
		for n, g := range q.ledger.Share() {
			q.parts[n].Take(g)
		}
	}
}

func TestLimit_holdsUnderKillsAndLateMessages_andNoSlotIsLost(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		q := newQueue(1+rng.IntN(6), 1+rng.IntN(5))
		var grants []func() // Each may arrive at any time, and more than once.
		var asked map[int32]bool
		for range 1000 {
			n := rng.Int32N(int32(len(q.parts)))
			switch p, event := &q.parts[n], rng.IntN(100); {
			case event < 2:
				p.Holder = NewHolder(q.limit, p.Leased)
			case event < 4:
				q.newRoot()
				asked = nil
			case event < 15:
				p.Ready = rng.IntN(5)
				p.Polled = rng.IntN(p.Ready + 1)
			case event < 35:
				p.lease()
			case event < 42:
				p.Leased = max(p.Leased-1, 0)
			case event < 65:
				if r := q.collect(n); asked[n] { // Otherwise the call is late, or from a former root.
					q.ledger.Collected(n, r)
				}
			case event < 80:
				all := q.ledger.Share()
				for _, to := range slices.Sorted(maps.Keys(all)) {
					grants = append(grants, func() { q.parts[to].Take(all[to]) })
				}
				asked = q.ledger.Begin(map[int32]bool{n: p.Call(q.now, p.Load)})
				p.Answered()
			case len(grants) > 0:
				grants[len(grants)-1-rng.IntN(min(len(grants), 4))]()
			}
			if q.leased() > q.limit {
				t.Fatalf("seed %d: %d leases with a limit of %d", seed, q.leased(), q.limit)
			}
		}
		// A grant to an owner that is gone costs a wait, once for each partition at most.
		for range len(q.parts) + 1 {
			q.now += int64(time.Minute)
			q.settle(t)
		}
		for _, p := range q.parts {
			require.True(t, p.Polled == 0 || q.leased() == q.limit, "seed %d", seed)
		}
	}
}

func TestPartitions_takeTurnsWithOneSlot(t *testing.T) {
	q := newQueue(1, 16)
	for n := range q.parts {
		q.parts[n].Load = Load{Ready: 100, Polled: 100}
	}
	for range 3 * 16 {
		q.settle(t)
		require.Equal(t, 1, q.leased())
		for n := range q.parts {
			q.parts[n].Leased = 0
		}
	}
	for _, p := range q.parts {
		require.Equal(t, 97, p.Ready)
	}
}

func TestSlot_followsThePoll_withoutWaitingForTime(t *testing.T) {
	q := newQueue(1, 16)
	for n := range q.parts {
		q.parts[n].Ready = 10
	}
	for i := range 32 {
		q.settle(t)
		p := &q.parts[i*7%16]
		p.Polled = 1
		q.settle(t)
		require.Equal(t, 1, p.Leased)
		p.Leased = 0
	}
}

func TestQueue_wellBelowItsLimit_needsNoRounds(t *testing.T) {
	q := newQueue(100, 4)
	for i := range 40 {
		q.parts[i%4].Load = Load{Ready: 3, Polled: 3}
		require.True(t, q.settle(t) == 0 || i < 4)
		require.Equal(t, 3, q.parts[i%4].Leased)
	}
}
