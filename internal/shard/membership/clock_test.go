package membership

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestNode_may_begin_when_its_clock_agrees_with_the_others(t *testing.T) {
	const hour = time.Hour
	acts := func(ahead time.Duration) difference { return difference{ahead, "a", true} }
	starts := func(ahead time.Duration) difference { return difference{ahead, "s", false} }
	for name, tc := range map[string]struct {
		others []difference
		waited time.Duration
		from   difference
		may    bool
	}{
		"as the one that acts":                   {[]difference{acts(time.Second)}, 0, acts(time.Second), true},
		"at the limit":                           {[]difference{acts(-MaxClockError)}, 0, acts(-MaxClockError), true},
		"ahead of the one that acts":             {[]difference{acts(hour)}, hour, acts(hour), false},
		"behind the one that acts":               {[]difference{acts(-hour)}, hour, acts(-hour), false},
		"others that start do not count then":    {[]difference{acts(hour), starts(0), starts(0)}, hour, acts(hour), false},
		"one of two that act has jumped ahead":   {[]difference{acts(-hour), acts(0)}, 0, acts(0), true},
		"one of two that act has jumped back":    {[]difference{acts(hour), acts(0)}, 0, acts(0), true},
		"one of three that act agrees":           {[]difference{acts(hour), acts(0), acts(hour)}, hour, acts(hour), false},
		"all start and agree":                    {[]difference{starts(1), starts(2)}, 0, starts(1), true},
		"all start, and one other is wrong":      {[]difference{starts(0), starts(hour)}, 0, starts(0), true},
		"all start, and this one is wrong":       {[]difference{starts(hour), starts(hour)}, hour, starts(hour), false},
		"two start, ahead of the other":          {[]difference{starts(hour)}, hour, starts(hour), false},
		"two start, behind the other":            {[]difference{starts(-hour)}, clockQuarrel - 1, difference{}, false},
		"the same after a while":                 {[]difference{starts(-hour)}, clockQuarrel, difference{}, true},
		"three start that differ, in the middle": {[]difference{starts(hour), starts(-hour)}, clockQuarrel, difference{}, true},
		"three start that differ, behind":        {[]difference{starts(-2 * hour), starts(-hour)}, hour, starts(-hour), false},
	} {
		from, may := compareClocks(tc.others, tc.waited)
		require.Equal(t, tc.from, from, name)
		require.Equal(t, tc.may, may, name)
	}
}

// TestOne_of_all_that_start_begins: whatever their clocks show, all find the same ones that begin, and
// there is one.
func TestOne_of_all_that_start_begins(t *testing.T) {
	shows := []time.Duration{0, 3 * time.Second, time.Hour, 2 * time.Hour}
	for n := 1; n <= 5; n++ {
		clocks := make([]time.Duration, n)
		var try func(i int)
		try = func(i int) {
			if i < n {
				for _, s := range shows {
					clocks[i] = s
					try(i + 1)
				}
				return
			}
			var begin []time.Duration
			for i, own := range clocks {
				var others []difference
				for j, other := range clocks {
					if i != j {
						others = append(others, difference{own - other, "s", false})
					}
				}
				if len(others) == 0 {
					return // it is not asked
				}
				if _, may := compareClocks(others, clockQuarrel); may {
					begin = append(begin, own)
				}
			}
			require.NotEmpty(t, begin, "%v", clocks)
			for _, b := range begin {
				require.LessOrEqual(t, (b - begin[0]).Abs(), MaxClockError, "%v", clocks)
			}
		}
		try(0)
	}
}

// wrongClock is a clock that is wrong by what it holds.
type wrongClock struct{ by atomic.Int64 }

func (c *wrongClock) use(o *Options) {
	o.Clock = &clustertime.Clock{Machine: func() time.Time { return time.Now().Add(time.Duration(c.by.Load())) }}
}

func TestNode_whose_clock_is_wrong_begins_when_it_is_right(t *testing.T) {
	for name, by := range map[string]time.Duration{"ahead": time.Hour, "behind": -time.Hour} {
		t.Run(name, func(t *testing.T) {
			a := mustStart(t, "a", nil)
			b := mustStart(t, "b", list(a))
			acts(t, a, "a", "b")
			var clock wrongClock
			clock.by.Store(int64(by))
			c := mustStart(t, "c", list(a), clock.use, func(o *Options) { o.Align = time.Second })
			await.True(t, "the clock offset is measured", func() bool { return c.ClockAhead().Round(time.Minute) == by })
			for _, m := range list(a, b, c) {
				sees(t, m, "a", "b", "c")
				acts(t, m, "a", "b")
			}
			require.ErrorContains(t, c.Waits(), "1h0m0s "+name)
			require.NoError(t, a.Waits(), "who acts goes on")

			clock.by.Store(0)
			for _, m := range list(a, b, c) {
				acts(t, m, "a", "b", "c")
			}
			require.NoError(t, c.Waits())

			// Its start does not depend on clocks any more, and it stays when its clock jumps.
			clock.by.Store(int64(by))
			await.True(t, "the clock offset is measured", func() bool { return c.ClockAhead().Round(time.Minute) == by })
			seesStart := func() bool { n, _ := a.View().Node("c"); return n.Start == 0 }
			await.True(t, "the start is seen", seesStart)
			acts(t, a, "a", "b", "c")
			require.NoError(t, c.Waits())
			await.True(t, "the clock is found wrong", func() bool { return c.ClockVerdict() == ClockWrong })
			require.WithinDuration(t, time.Now(), c.Now(), 10*time.Minute)
			require.Equal(t, ClockAgrees, a.ClockVerdict())
		})
	}
}

func TestNode_whose_clock_is_wrong_does_not_begin_because_it_is_cut_off(t *testing.T) {
	var w wires
	wired := func(o *Options) { o.wrap, o.Detection = w.wrap, quick }
	a := mustStart(t, "a", nil, wired)
	acts(t, a, "a")
	var clock wrongClock
	clock.by.Store(int64(time.Hour))
	b := mustStart(t, "b", list(a), wired, clock.use)
	await.True(t, "the clock is ahead", func() bool { return b.ClockAhead() > 0 })
	w.cut(map[string]int{b.Address(): 1})
	sees(t, b, "b")
	for range 2 {
		old := b.gossip.clockStatus.Load()
		await.True(t, "the clocks are compared again", func() bool { return b.gossip.clockStatus.Load() != old })
	}
	require.ErrorContains(t, b.Waits(), "1h0m0s ahead")
	clock.by.Store(0)
	acts(t, b, "b")
}
