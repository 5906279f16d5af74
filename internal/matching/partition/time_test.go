package partition_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// clocks is a rig whose partition goes from process to process, with wall clocks that are
// wrong. What has really passed is counted beside them.
type clocks struct {
	*rig
	passed time.Duration
}

func (c *clocks) pass(d time.Duration) {
	c.passed += d
	c.rig.pass(d)
}

// reload has another process take the partition, whose monotonic clock begins with the wall
// clock.
func (c *clocks) reload() {
	c.Monotonic += c.Jump
	c.Jump = 0
	c.Load()
	c.rest()
}

// until lets time pass, in steps, until a poll gets the task, and returns how long that took.
func (c *clocks) until(step time.Duration, each func()) time.Duration {
	began := c.passed
	for len(c.pollNow(1)) == 0 {
		require.Less(c.t, c.passed-began, 5*time.Minute, "it never comes")
		each()
		c.pass(step)
	}
	return c.passed - began
}

func newClocks(t *testing.T) *clocks { return &clocks{rig: newRig(t, partition.Limits{})} }

func TestLease_runsOutInTime_howeverOftenThePartitionIsLoaded(t *testing.T) {
	for _, every := range []time.Duration{50 * time.Millisecond, 700 * time.Millisecond, 2 * time.Second, 9 * time.Second} {
		c := newClocks(t)
		c.addAt(0)
		require.Len(t, c.pollNow(1), 1)
		took := c.until(every, c.reload)
		require.GreaterOrEqual(t, took, 10*time.Second, "loaded every %v", every)
		require.LessOrEqual(t, took, 10*time.Second+time.Duration(partition.LeaseGrace)+every, "loaded every %v", every)
	}
}

// Each of these waits for a length of time.
var waits = map[string]func(c *clocks) time.Duration{
	"lease": func(*clocks) time.Duration { return 10 * time.Second },
	"retry": func(c *clocks) time.Duration {
		require.True(c.t, c.fail(c.held(), func(e *partition.Settle) { e.Items[0].HasDelay, e.Items[0].RetryDelay = true, 10*time.Second }))
		return 10 * time.Second
	},
	"release": func(c *clocks) time.Duration {
		require.True(c.t, c.release(c.held()))
		return 0
	},
	"redrive": func(c *clocks) time.Duration {
		require.True(c.t, c.fail(c.held(), notRetryable))
		require.Equal(c.t, 1, c.redriveAll())
		return 0
	},
}

// held is the lease of the only task.
func (c *clocks) held() partitiontest.Task {
	seq, nonce, ok := c.AnyLease()
	require.True(c.t, ok, "there is no lease")
	return partitiontest.Task{Seq: seq, Nonce: nonce}
}

func TestWait_ofALengthOfTimeIsThatLong_whateverAWallClockShowedMeanwhile(t *testing.T) {
	jumps := []time.Duration{0, time.Hour, -time.Hour}
	for name, begin := range waits {
		for _, before := range jumps { // the task was added
			for _, during := range jumps { // the wait began
				for _, after := range jumps { // and went on
					t.Run(fmt.Sprint(name, " ", before, " ", during, " ", after), func(t *testing.T) {
						c := newClocks(t)
						at := func(d time.Duration) { c.Jump = d; c.rest() }
						at(before)
						c.addAt(0)
						require.Len(t, c.pollNow(1), 1)
						at(during)
						want := begin(c)
						at(after)
						took := c.until(time.Second, func() {})
						require.GreaterOrEqual(t, took, want)
						require.LessOrEqual(t, took, want+time.Second)
					})
				}
			}
		}
	}
}

// A clock that jumps is followed by a load at random, so that what is in the store has to
// bear it too. Between two owners wall clocks tell what has passed: the next one's shows what
// the last one's would.
func TestWait_ofALengthOfTimeIsThatLong_overJumpsAndLoads(t *testing.T) {
	for seed := range uint64(100) {
		for name, begin := range waits {
			c := newClocks(t)
			rng := rand.New(rand.NewPCG(seed, 4))
			disturb := func() {
				if rng.IntN(3) == 0 {
					c.Jump += time.Duration(rng.IntN(7201)-3600) * time.Second
					c.rest()
				}
				if rng.IntN(3) == 0 {
					c.reload()
				}
			}
			disturb()
			c.addAt(0)
			require.Len(t, c.pollNow(1), 1)
			disturb()
			want := begin(c)
			took := c.until(time.Second, disturb)
			require.GreaterOrEqual(t, took, want, "%s, seed %d", name, seed)
			require.LessOrEqual(t, took, want+time.Duration(partition.LeaseGrace)+time.Second, "%s, seed %d", name, seed)
		}
	}
}

func TestWait_isNotCutShort_whenThePartitionGoesToANodeWithAnotherClock(t *testing.T) {
	next := map[string]func(c *clocks){
		"that has jumped ahead": func(c *clocks) { c.Jump = time.Hour },
		"that has jumped back":  func(c *clocks) { c.Jump = -time.Hour },
		"that began behind":     func(c *clocks) { c.Monotonic -= time.Hour },
		"that began ahead":      func(c *clocks) { c.Monotonic += time.Hour },
		"that was set right":    func(c *clocks) { c.Monotonic += time.Hour; c.Jump = -time.Hour },
	}
	for name, begin := range waits {
		for clock, change := range next {
			if clock == "that began ahead" && slices.Contains([]string{"retry", "release", "redrive"}, name) {
				continue // Only leases are protected then.
			}
			t.Run(name+" "+clock, func(t *testing.T) {
				c := newClocks(t)
				c.addAt(0)
				require.Len(t, c.pollNow(1), 1)
				want := begin(c)
				change(c)
				c.Load()
				c.rest()
				took := c.until(time.Second, func() {})
				require.GreaterOrEqual(t, took, want)
				require.LessOrEqual(t, took, want+time.Duration(partition.LeaseGrace)+2*time.Second)
			})
		}
	}
}

func TestAppointment_isKept_onceTheClockIsRightAgain(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		c := newClocks(t)
		c.Jump = jump + time.Minute
		c.rest()
		c.Jump = jump
		c.addAt(c.Now() + int64(10*time.Second))
		c.Jump = 0
		took := c.until(time.Second, func() {})
		require.LessOrEqual(t, took, 10*time.Second, "a clock that is ahead begins a task early, no more")
	}
}

func TestTaskWithATimeToLive_outlivesAClockThatIsAheadForAWhile(t *testing.T) {
	c := newClocks(t)
	c.add(rows.Body{ExpiresAt: c.Now() + int64(time.Minute)})
	c.Jump = time.Hour
	require.Len(t, c.pollNow(1), 1)
}

func TestRepeatedAdd_isRecognised_whileAClockIsAhead(t *testing.T) {
	c := newClocks(t)
	id := c.addAt(0)
	c.complete(c.pollNow(1)[0])
	c.Jump = time.Hour
	c.pass(2 * time.Minute) // a sweep
	_, ok, err := rows.FindTask(c.Queue.Store, c.UID, id)
	require.NoError(t, err)
	require.True(t, ok, "its id is remembered")
	require.True(t, c.KnowsID(&partition.AddItem{ID: id}))
}

// While nobody owns a partition, its workers can extend nothing.
func TestLease_isNotOver_whenThePartitionHadNoOwnerForLong(t *testing.T) {
	c := newClocks(t)
	c.addAt(0)
	g := c.pollNow(1)
	c.Monotonic += time.Hour
	for range 3 { // the first owners fail at once
		c.Load()
		c.rest()
	}
	require.Empty(t, c.pollNow(1))
	require.True(t, c.fail(g[0], func(e *partition.Settle) { e.Kind = partition.SettleExtend }))
	took := c.until(time.Second, func() {})
	require.LessOrEqual(t, took, 10*time.Second)
}

// The deadlines that the first owner puts off are in several writes, of which some arrive.
func TestLease_isNotOver_whenTheFirstOwnerAfterLongFailsHalfWay(t *testing.T) {
	const leases = 6
	for arrive := range leases + 2 {
		c := &clocks{rig: newRig(t, partition.Limits{BatchBytes: 1})}
		for range leases {
			c.addAt(0)
		}
		require.Len(t, c.pollNow(leases), leases)
		c.Monotonic += time.Hour
		var writes []*partitiontest.Work
		begin := c.Queue.Begin
		c.Queue.Begin = func(w *partitiontest.Work) {
			if w.Kind == partitiontest.Write {
				writes = append(writes, w)
			}
		}
		c.Load()
		for range arrive {
			if len(writes) > 0 {
				writes[0].End()
				writes = writes[1:]
			}
		}
		c.Queue.Begin = begin
		c.Load()
		c.rest()
		require.Empty(t, c.pollNow(leases), "%d writes arrived", arrive)
	}
}

func TestRelease_underAClockThatIsFarAhead_doesNotPutATaskOffForYears(t *testing.T) {
	c := newClocks(t)
	c.addAt(0)
	g := c.pollNow(1)
	c.Jump = 100 * 365 * 24 * time.Hour
	c.rest()
	c.release(g[0])
	c.Jump = 0
	c.rest()
	require.Len(t, c.pollNow(1), 1)
}

func TestTask_thatStartedWithinItsTimeToLive_isHandedOutAgainAfterIt(t *testing.T) {
	r := newRig(t, partition.Limits{})
	r.add(rows.Body{ExpiresAt: r.Now() + int64(time.Second)})
	require.Len(t, r.pollNow(1), 1)
	r.pass(time.Minute) // its worker died
	g := r.pollNow(1)
	require.Len(t, g, 1)
	r.fail(g[0])
	r.pass(time.Minute)
	require.Len(t, r.pollNow(1), 1)
}
