package trend

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

func waiting(age time.Duration) Count {
	c := uncounted
	c.Ready = 5
	c.Age = age
	return c
}

func TestProblems_areThoseThatNeedSomebody(t *testing.T) {
	paused, letters := waiting(time.Hour), waiting(time.Hour)
	paused.Paused = true
	letters.DeadLetters = true
	counts := map[Name]Count{}
	for queue, c := range map[string]Count{
		"unserved": waiting(time.Hour), "slow": waiting(time.Hour), "busy": waiting(time.Minute), "paused": paused, "letters": letters, "failing": uncounted,
		"unhandled": waiting(time.Hour),
	} {
		counts[Name{"default", queue}] = c
	}
	b := newBook(100)
	for i := range 4 {
		reports := activities{}
		for _, queue := range []string{"slow", "busy"} {
			reports.add(&v1.QueueActivity{Namespace: "default", Queue: queue, Completed: 50, Leased: 1, Workers: []uint32{1}})
		}
		reports.add(&v1.QueueActivity{Namespace: "default", Queue: "failing", Completed: 10, Failed: 50, Leased: 1, Workers: []uint32{1}})
		kinds := &v1.KindActivity{Taken: []uint64{KindID("old")}, Waiting: map[string]int64{"new": 5}}
		reports.add(&v1.QueueActivity{Namespace: "default", Queue: "unhandled", Workers: []uint32{1}, Kinds: kinds})
		end := noon.Add(time.Duration(i+1) * tick)
		b.setCounts(end, maps.All(counts))
		b.enter(end, reports)
	}
	found := map[string][]lag.Problem{}
	for _, p := range b.problems(5*time.Minute, []Name{{"default", "letters"}}).Found {
		if !p.Secondary {
			found[p.Queue] = append(found[p.Queue], p.Problem)
		}
	}
	require.Equal(t, map[string][]lag.Problem{
		"unserved": {lag.ProblemNoWorkers}, "slow": {lag.ProblemBehind}, "failing": {lag.ProblemFailing}, "letters": {lag.ProblemDeadTasks},
		"unhandled": {lag.ProblemUnhandledKind},
	}, found)
}

func unservedBook(n, ticks int) *book {
	counts := map[Name]Count{}
	for _, queue := range manyQueues(n) {
		counts[Name{"default", queue}] = waiting(time.Hour)
	}
	b := newBook(n)
	b.setCounts(noon, maps.All(counts))
	for i := range ticks {
		b.enter(noon.Add(time.Duration(i+1)*tick), activities{})
	}
	return b
}

func TestProblems_lastWhileQueuesRestAndSayWhenTheyAreTooMany(t *testing.T) {
	all := unservedBook(listedQueues+1, 2*quietTicks).problems(2*time.Hour, nil)
	require.Len(t, all.Found, listedQueues)
	require.Equal(t, []lag.Problem{lag.ProblemNoWorkers}, all.Partial)
}

// BenchmarkProblems lists 1,000 queues in trouble, as alerts do every 10 s.
func BenchmarkProblems(b *testing.B) {
	book := unservedBook(1000, 1)
	for b.Loop() {
		book.problems(time.Minute, nil)
	}
	b.ReportMetric(100*b.Elapsed().Seconds()/float64(b.N)/10, "%core")
}

func TestProblems_sayThatALateQueueIsBackingOff(t *testing.T) {
	b := newBook(100)
	for i := range 4 {
		end := noon.Add(time.Duration(i+1) * tick)
		reports := activities{}
		reports.add(&v1.QueueActivity{Namespace: "default", Queue: "q", Released: 50, Free: 1, Workers: []uint32{1}, HeldUntil: end.Add(time.Minute).UnixNano()})
		b.setCounts(end, maps.All(map[Name]Count{{"default", "q"}: waiting(time.Hour)}))
		b.enter(end, reports)
	}
	found := b.problems(5*time.Minute, nil).Found
	require.Len(t, found, 1)
	require.Equal(t, lag.ProblemBehind, found[0].Problem)
	require.Contains(t, found[0].Summary, "backing off until")
}
