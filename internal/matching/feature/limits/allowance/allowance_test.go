package allowance

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const second = int64(time.Second)

// side is a partition that asks a ledger without any delay.
type side struct {
	*Holder
	n int32
	l *Ledger
}

func newSide(l *Ledger, n int32) *side { return &side{NewHolder(Report{UID: uint64(n)}, l.rate), n, l} }

// ask asks for tasks if it is time to, and says how many may be started now.
func (s *side) ask(now int64, want int, polls bool) uint64 {
	s.Stored(s.Report())
	if q, ok := s.Next(now, want, polls); ok {
		a, _ := s.l.Ask(now, s.n, q)
		s.Answered(now, a, nil)
	}
	return s.Left()
}

func TestLedger_oneTaskAtATimeOverAllPartitions(t *testing.T) {
	l := NewLedger(0, 0.001, nil, nil)
	a, b := newSide(l, 1), newSide(l, 2)
	require.EqualValues(t, 1, a.ask(0, 10, true))
	require.Zero(t, b.ask(0, 10, true))
	// However long it holds the task, nothing flows in for the others meanwhile.
	require.Zero(t, b.ask(5000*second, 10, true))
	a.Use()
	a.ask(5000*second, 0, false)
	require.Zero(t, b.ask(5999*second, 10, true))
	require.EqualValues(t, 1, b.ask(6001*second, 10, true))
	ok, _ := l.Ready(6001 * second)
	require.False(t, ok)
}

func TestLedger_aLostAnswerIsGivenAgainAndNotGrantedTwice(t *testing.T) {
	l := NewLedger(0, 10, nil, nil)
	l.SetRate(second, 10)
	a := newSide(l, 1)
	q, ok := a.Next(second, 5, true)
	require.True(t, ok)
	first, changed := l.Ask(second, 1, q)
	require.True(t, changed)
	require.EqualValues(t, 1, first.Granted)
	a.Answered(second, Answer{}, errors.New("lost"))
	require.EqualValues(t, 1, a.ask(2*second, 5, true))
	require.EqualValues(t, 1, l.Account(1).Granted)
	// So it is for a new owner, who only knows what was stored.
	a.Use()
	stored := a.Report()
	require.EqualValues(t, 1, a.ask(2*second, 5, true))
	again := &side{NewHolder(stored, 10), 1, l}
	require.Zero(t, again.Left())
	require.EqualValues(t, 1, again.ask(2*second, 5, true), "what the one before it had not used")
	require.EqualValues(t, 2, l.Account(1).Granted)
}

func TestLedger_continuesFromWhatIsStored(t *testing.T) {
	l := NewLedger(0, 0.01, nil, nil)
	a, b := newSide(l, 1), newSide(l, 2)
	require.EqualValues(t, 1, a.ask(0, 1, true))
	for now := second; now < 100*second; now += 7 * second { // no free task for each load
		s := l.State()
		l = NewLedger(now, 0.01, &s, map[int32]Account{1: l.Account(1)})
		b.l, a.l = l, l
		require.Zero(t, b.ask(now, 1, true))
	}
	a.Use()
	a.ask(100*second, 0, false)
	require.Zero(t, b.ask(150*second, 1, true))
	require.EqualValues(t, 1, b.ask(201*second, 1, true))
}

func TestLedger_takesBackOnlyWhatTheHolderReturns(t *testing.T) {
	l := NewLedger(0, 0.001, nil, nil)
	a, b := newSide(l, 1), newSide(l, 2)
	require.EqualValues(t, 1, a.ask(0, 1, false))
	_, _, ok := l.Recall(10 * second)
	require.False(t, ok, "nobody else wants it")
	require.Zero(t, b.ask(10*second, 1, true))
	from, all, ok := l.Recall(10 * second)
	require.True(t, ok)
	require.True(t, all, "polls wait for it")
	require.EqualValues(t, 1, from)
	_, _, ok = l.Recall(10 * second)
	require.False(t, ok, "it has been asked")
	require.Zero(t, b.ask(20*second, 1, true), "it has not answered")
	a.Return()
	require.True(t, l.Returned(20*second, 1, a.Report()))
	require.False(t, l.Returned(20*second, 1, a.Report()), "a repeated answer returns nothing more")
	require.EqualValues(t, 1, b.ask(30*second, 1, true))
	require.Zero(t, a.Left())
}

func TestLedger_whatADeletedPartitionHeldCountsAsUsed(t *testing.T) {
	l := NewLedger(0, 0.01, nil, nil)
	a, b := newSide(l, 1), newSide(l, 2)
	require.EqualValues(t, 1, a.ask(0, 1, true))
	anew := &side{NewHolder(Report{UID: 77}, 0.01), 1, l}
	require.Zero(t, anew.ask(second, 1, true))
	require.EqualValues(t, 1, anew.ask(102*second, 1, true))
	require.False(t, l.Returned(102*second, 1, a.Report()), "it speaks of the one before")
	require.True(t, l.Forget(103*second, 1))
	require.False(t, l.Forget(103*second, 1))
	require.Zero(t, b.ask(104*second, 1, true))
	require.EqualValues(t, 1, b.ask(204*second, 1, true))
}

func TestLedger_partitionsTakeTurns(t *testing.T) {
	l := NewLedger(0, 1, nil, nil)
	var all []*side
	for n := range int32(5) {
		all = append(all, newSide(l, n+1))
	}
	got := map[int32]int{}
	for now := int64(0); now < 100*second; now += 10 * int64(time.Millisecond) {
		for _, s := range all { // the first would always be the quickest
			if s.ask(now, 100, true) > 0 {
				got[s.n]++
				s.Use()
				s.ask(now, 100, true)
			}
		}
		l.Join(now)
		if ok, _ := l.Ready(now); ok {
			got[0]++
			l.Use()
		}
	}
	for n := range int32(6) {
		require.InDelta(t, 100/6, got[n], 4, "partition %d of %v", n, got)
	}
}

func TestLedger_aChangedRateGrantsNoBurst(t *testing.T) {
	l := NewLedger(0, 1000, nil, nil)
	use := func(now int64) (n int) {
		for ok, _ := l.Ready(now); ok; ok, _ = l.Ready(now) {
			l.Use()
			n++
		}
		return n
	}
	require.Equal(t, 1, use(0))
	require.Equal(t, 1000, use(10*second))
	l.SetRate(10*second, 5)
	require.Zero(t, use(10*second))
	l.SetRate(3600*second, 1000)
	require.Equal(t, 5, use(3600*second))
	l.SetRate(3600*second, 0)
	require.Zero(t, use(7200*second))
}

func TestLedger_aLoweredLimitHoldsForWhatWasGrantedBefore(t *testing.T) {
	l := NewLedger(0, 100, nil, nil)
	sides := []*side{newSide(l, 1), newSide(l, 2), newSide(l, 3)}
	for _, s := range sides {
		require.EqualValues(t, 10, s.ask(second, 100, true))
	}
	l.SetRate(second, 2)
	lost := &side{NewHolder(Report{UID: 1}, 2), 1, l} // a new owner of the first, which hears of what was granted
	sides[0] = lost
	sides[1].SetRate(2)
	// The third hears of the new limit while its question is under way.
	_, asks := sides[2].Next(2*second, 0, false)
	require.False(t, asks)
	for sides[2].Left() > 0 {
		sides[2].Use()
	}
	sides[2].Stored(sides[2].Report())
	l.SetRate(second, 100)
	q, ok := sides[2].Next(3*second, 50, true)
	require.True(t, ok)
	a, _ := l.Ask(3*second, 3, q)
	require.EqualValues(t, 20, a.Granted)
	l.SetRate(3*second, 2)
	sides[2].SetRate(2)
	sides[2].Answered(3*second, a, nil)
	started := 0
	for range 20 {
		for _, s := range sides {
			for n := s.ask(3*second, 100, true); n > 0; n-- {
				s.Use()
				started++
			}
		}
	}
	require.LessOrEqual(t, started, 2)
}

func TestLedger_grantsNothingToWhoeverKnowsAnotherLimit(t *testing.T) {
	l := NewLedger(0, 2, nil, nil)
	a := newSide(l, 1)
	l.SetRate(0, 1000)
	require.Zero(t, a.ask(10*second, 10, true))
	a.SetRate(1000)
	require.EqualValues(t, 10, a.ask(10*second, 10, true))
}
