package trend

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func newBook(limit int) *book { return &book{limit: limit, rings: map[Name]*ring{}} }

// adding returns the reports of a tick in which each queue got n tasks.
func adding(n int64, queues ...string) activities {
	all := activities{}
	for _, q := range queues {
		all.add(&v1.QueueActivity{Namespace: "default", Queue: q, Added: n})
	}
	return all
}

// read returns the minutes of a queue as a frontend gets them.
func (b *book) read(queue string, now time.Time) []lag.Minute {
	resp, name := b.header(minuteOf(now), Minutes), Name{"default", queue}
	b.encode(resp, name, b.rings[name])
	return Decode(resp, 0)
}

func added(minutes []lag.Minute) (all []float64) {
	for _, m := range minutes {
		all = append(all, m.Added)
	}
	return all
}

func at(minutes int) time.Time { return noon.Add(time.Duration(minutes)*time.Minute + tick) }

func manyQueues(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("invoices-of-customer-%06d", i))
	}
	return names
}

func TestBook_holdsAnHourOf10000BusyQueuesIn15MB(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	b := newBook(10_000)
	// A ring has its full size from the start, so a few minutes show as much as sixty.
	for _, m := range []int{0, 30, 59} {
		reports := activities{}
		for i, q := range manyQueues(10_000) {
			reports.add(&v1.QueueActivity{Namespace: strings.Clone("production"), Queue: q, Added: int64(i + m), Completed: 7, Failed: 1, Workers: []uint32{1, 2}})
		}
		b.enter(at(m), reports)
	}
	used := heap() - before
	t.Logf("%d bytes", used)
	require.Len(t, b.rings, 10_000)
	require.Less(t, used, int64(15_000_000))
	require.Equal(t, []float64{9999, 10029, 10058}, added(b.appendMinutes(nil, b.rings[Name{"production", "invoices-of-customer-009999"}], minuteOf(at(59)))))
}

func TestNumber_isExactUpToMillionsAndCloseAbove(t *testing.T) {
	for _, n := range []int64{0, 1, 255, 65_536, exactBelow - 1, exactBelow} {
		require.Equal(t, n, pack(n).value())
	}
	for _, n := range []int64{exactBelow + 4095, 1e9 + 7, 34e9} {
		require.InEpsilon(t, n, pack(n).value(), 0.0005)
	}
	require.Zero(t, pack(-1).value())
	require.Greater(t, pack(1<<62).value(), int64(34e9))
}

func TestBook_keepsSixtyMinutesAndForgetsAQueueThatWasIdleForThem(t *testing.T) {
	b := newBook(10)
	for m := range 130 {
		b.enter(at(m), adding(int64(m), "busy"))
		if m == 5 {
			b.enter(at(m).Add(tick), adding(3, "once"))
		}
		require.Equal(t, m >= 5 && m < 65, b.rings[Name{"default", "once"}] != nil, m)
	}
	got := added(b.read("busy", at(129)))
	require.Len(t, got, Minutes)
	require.Equal(t, []float64{70, 129}, []float64{got[0], got[59]})
	require.Equal(t, make([]float64, Minutes), added(b.read("once", at(129))), "an idle queue has zeros, and takes no memory")
}

func TestBusy_takesAWorkerThatHasLeftForOccupiedOnlyIfTasksWaitedForIt(t *testing.T) {
	a, s := &v1.QueueActivity{LeaseSeconds: 0.5}, &lag.State{Workers: 1, RateLimit: lag.NoLimit}
	require.InDelta(t, 0.5, busyIn(a, s), 1e-9)
	a.LongestWaitSeconds = 20
	require.InDelta(t, tick.Seconds(), busyIn(a, s), 1e-9)
	s.RateLimit = 5
	require.InDelta(t, 0.5, busyIn(a, s), 1e-9, "they waited for the limit")
}

func TestBook_showsNoMinutesThatItHadNoRoomFor(t *testing.T) {
	b := newBook(1)
	b.enter(at(0), adding(1, "first"))
	b.enter(at(1), adding(2, "second"))
	require.Empty(t, b.read("second", at(1)), "zeros would be wrong")
	b.enter(at(2), adding(3, "second"))
	require.Equal(t, []float64{3}, added(b.read("second", at(2))), "a quiet queue has made room")
	require.Empty(t, b.read("first", at(2)))
}

func TestBook_dropsADeletedQueueButNotOneThatIsNewerThanTheCount(t *testing.T) {
	b := newBook(10)
	b.enter(at(0), adding(1, "deleted", "kept"))
	b.enter(at(1), adding(1, "new"))
	b.setCounts(at(1), maps.All(map[Name]Count{{"default", "kept"}: {}, {"default", "idle"}: {}, {"default", "waiting"}: {Ready: 1, Age: time.Hour}}))
	names := b.ranking("default", time.Minute)
	require.Equal(t, "waiting", names[0])
	require.ElementsMatch(t, []string{"waiting", "kept", "new"}, names)
}

func TestBook_entersASlowCountIntoTheMinuteAtWhoseEndItBegan(t *testing.T) {
	b, end := newBook(10), noon.Add(time.Minute)
	b.enter(end, adding(7, "q"))
	b.setCounts(end, maps.All(map[Name]Count{{"default", "q"}: {Ready: 7, Age: 9 * time.Second}}))
	m := b.read("q", end)[0]
	require.Equal(t, []any{noon.Unix(), int64(7), 9 * time.Second}, []any{m.Start.Unix(), m.Ready, m.Age})
}

func TestBook_ranksAgainOnlyAfterAChange(t *testing.T) {
	b := newBook(10)
	ranking := func() []string { return b.ranking("default", time.Minute) }
	b.enter(at(0), adding(1, "a", "b"))
	require.Equal(t, []string{"a", "b"}, ranking())
	require.Zero(t, testing.AllocsPerRun(3, func() { ranking() }))

	b.setCounts(at(0), maps.All(map[Name]Count{{"default", "a"}: {}, {"default", "b"}: {Ready: 1, Age: time.Hour}}))
	require.Equal(t, []string{"b", "a"}, ranking())
	require.Equal(t, []string{"a", "b"}, b.ranking("default", 2*time.Hour))
	b.enter(at(1), adding(1, "c"))
	require.Len(t, ranking(), 3)
	b.merge(&v1.ReadTrendsResponse{Queues: []*v1.QueueTrend{{Namespace: "default", Queue: "d"}}}, minuteOf(at(1)))
	require.Len(t, ranking(), 4)
	b.forget(minuteOf(at(100)))
	require.Empty(t, ranking())
	require.Empty(t, b.orders)
}

func TestBook_survivesAClockThatIsSetBack(t *testing.T) {
	b := newBook(10)
	for _, m := range []int{200, 199, 0, 1} {
		b.enter(at(m), adding(1, "q"))
	}
	require.Equal(t, []float64{0, 1}, added(b.read("q", at(1))))
}

func newRecorder(o Options) *Recorder {
	o.OwnsHome, o.Logger, o.Queues = func() bool { return true }, slog.New(slog.DiscardHandler), 10_000
	return New(o)
}

// node is a recorder as other nodes reach it.
type node struct {
	v1.MatchingServiceServer
	r *Recorder
}

func (n node) ReadTrends(ctx context.Context, req *v1.ReadTrendsRequest) (*v1.ReadTrendsResponse, error) {
	return n.r.ReadTrends(ctx, req)
}

func TestRecorder_copiesAllPagesAndCopyingTwiceChangesNothing(t *testing.T) {
	from, to := newRecorder(Options{}), newRecorder(Options{})
	now, queues := time.Now().Add(-time.Minute), manyQueues(2*pageQueues+1)
	from.book.enter(now, adding(5, queues...))
	for range 2 {
		_, err := to.copyFrom(t.Context(), node{r: from}, 10)
		require.NoError(t, err)
	}
	for _, q := range queues {
		require.Equal(t, []float64{5}, added(to.book.read(q, now)))
	}
}

func TestMetric_namesTheQueuesThatWantMostAndSumsUpTheOthers(t *testing.T) {
	r := newRecorder(Options{MetricQueues: 1, Other: "_other"})
	counts := map[Name]Count{{"default", "a"}: {Leased: 1}, {"default", "b"}: {Leased: 1}, {"default", "c"}: {Leased: 1}, {"default", "idle"}: {}}
	r.Counted(noon, func(name Name) (Count, bool) { c, ok := counts[name]; return c, ok }, maps.All(counts))
	r.book.rings[Name{"default", "b"}].count = uncounted
	r.reports.add(&v1.QueueActivity{Namespace: "default", Queue: "b", Workers: []uint32{1, 2, 3}, Leased: 3})
	r.enter(t.Context(), at(0))
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(r)
	families, err := reg.Gather()
	require.NoError(t, err)
	got := map[string]float64{}
	for _, m := range families[0].GetMetric() {
		got[m.GetLabel()[1].GetValue()] = m.GetGauge().GetValue()
	}
	require.Equal(t, map[string]float64{"b": 3, "_other": 2}, got)
}

// BenchmarkTick is what the owner does every 15 s for 10,000 busy queues with a full hour.
func BenchmarkTick(b *testing.B) {
	book, reports := newBook(10_000), adding(100, manyQueues(10_000)...)
	m := 0
	for ; m < Minutes; m++ {
		book.enter(at(m), reports)
	}
	for b.Loop() {
		book.enter(at(m), reports)
		m++
	}
}

func TestBook_ranksFreshDeadTasksByTheirNumberAfterTheFailuresHaveStopped(t *testing.T) {
	b, reports := newBook(10), activities{}
	for queue, n := range map[string]int64{"boom": 26, "a-single": 1} {
		reports.add(&v1.QueueActivity{Namespace: "default", Queue: queue, Added: n, Failed: n})
	}
	// Its dead tasks are old, and retries make up for its few failures.
	reports.add(&v1.QueueActivity{Namespace: "default", Queue: "busy", Added: 5000, Completed: 5000, Failed: 50})
	b.enter(at(0), reports)
	for m := 1; m < 20; m++ {
		b.setCounts(at(m), maps.All(map[Name]Count{
			{"default", "boom"}: {Dead: true}, {"default", "a-single"}: {Dead: true}, {"default", "busy"}: {Dead: true},
			{"default", "late"}: {Ready: 2, Age: 2 * time.Minute},
		}))
		b.enter(at(m), activities{})
		b.enter(at(m).Add(tick), activities{})
		require.Equal(t, []string{"boom", "late", "a-single", "busy"}, b.ranking("default", time.Minute), "minute %d", m)
	}
}

func TestBook_judgesManyQuietQueuesSeldomButNewsAtOnce(t *testing.T) {
	b, counts := newBook(manyRings), map[Name]Count{}
	for _, q := range manyQueues(manyRings) {
		counts[Name{"default", q}] = Count{Ready: 1, RateLimit: lag.NoLimit, Concurrency: lag.NoLimit}
	}
	now := noon
	// judged enters a tick, and returns how many queues got a verdict.
	judged := func() (n int) {
		now = now.Add(tick)
		b.setCounts(now, maps.All(counts))
		for _, r := range b.rings {
			r.inUse = false
		}
		b.enter(now, nil)
		for _, r := range b.rings {
			n += int(one(r.inUse))
		}
		return n
	}
	for range quietTicks {
		require.Equal(t, manyRings, judged())
	}
	sum := 0
	for range quietTicks {
		sum += judged()
	}
	require.Equal(t, manyRings, sum, "each once")
	require.EqualValues(t, 1, b.read(manyQueues(1)[0], now.Add(-tick))[3].Ready, "the history goes on")

	for name, c := range counts {
		c.Ready++
		counts[name] = c
	}
	require.Equal(t, manyRings, judged())
}
