package crashtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const (
	producers = 16
	workers   = 16

	// Short, so that leases run out during the test.
	loadLease = 2 * time.Second
	// Producers slow down while more tasks than this are unfinished: the test
	// must drain in the end.
	maxUnfinished = 20_000
	drainTimeout  = 2 * time.Minute
	// The server's clock and the recorder's are the same clock of one machine,
	// read at different moments by different means.
	clockError = 5 * time.Millisecond
)

// load is producers and workers on one queue, with their history.
type load struct {
	t        *testing.T
	recorder *history.Recorder
	clients  []*recorded.Client // producers, then workers

	adding  context.Context // ends: producers stop
	working context.Context // ends: workers stop

	stopAdding, stopWorking context.CancelFunc

	producing, consuming sync.WaitGroup

	added, finished atomic.Int64 // by acknowledgement
}

// startLoad starts 16 producers and 16 workers, each with a connection of its
// own. Everything random comes from the seed.
func startLoad(t *testing.T, addr, queue string, seed uint64) *load {
	t.Helper()
	l := &load{t: t, recorder: history.NewRecorder()}
	l.adding, l.stopAdding = context.WithCancel(t.Context())
	l.working, l.stopWorking = context.WithCancel(t.Context())
	for i := range producers {
		c := recorded.New(dial(t, addr), l.recorder, queue, fmt.Sprintf("producer-%d", i))
		l.clients = append(l.clients, c)
		l.producing.Go(func() { l.produce(c, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	for i := range workers {
		c := recorded.New(dial(t, addr), l.recorder, queue, fmt.Sprintf("worker-%d", i))
		l.clients = append(l.clients, c)
		l.consuming.Go(func() { l.work(c, rand.New(rand.NewPCG(seed, uint64(producers+i)))) })
	}
	t.Cleanup(func() {
		l.stopAdding()
		l.stopWorking()
		l.producing.Wait()
		l.consuming.Wait()
	})
	return l
}

// produce adds batches of 1 to 20 tasks, most of them small. What got no answer
// is added again with the same ids, for a while.
func (l *load) produce(c *recorded.Client, rnd *rand.Rand) {
	for l.adding.Err() == nil {
		most := 20
		if l.added.Load()-l.finished.Load() > maxUnfinished {
			most = 1
			if !recorded.Pause(l.adding, 5*time.Millisecond) {
				return
			}
		}
		tasks := make([]*switchyardv1.TaskSpec, 1+rnd.IntN(most))
		for i := range tasks {
			size := 64 + rnd.IntN(400)
			if rnd.IntN(200) == 0 {
				size = 64 << 10
			}
			tasks[i] = recorded.NewTask(size)
		}
		total := len(tasks)
		for len(tasks) > 0 {
			// Not under l.adding: an add that is under way is answered.
			tasks, _ = c.Add(l.working, tasks)
			if len(tasks) > 0 && !recorded.Pause(l.adding, 20*time.Millisecond) {
				break
			}
		}
		l.added.Add(int64(total - len(tasks)))
	}
}

// work polls and does with the tasks what workers do. Some workers dawdle until
// the lease is over.
func (l *load) work(c *recorded.Client, rnd *rand.Rand) {
	for l.working.Err() == nil {
		tasks, err := c.Poll(l.working, 1+rnd.IntN(64), time.Second, loadLease)
		if err != nil {
			recorded.Pause(l.working, 20*time.Millisecond)
			continue
		}
		work := recorded.Plan(rnd, tasks)
		// Errors are in the history: an unanswered request is an outcome there.
		ctx := l.working
		if dawdles := rnd.IntN(100) == 0; dawdles && !recorded.Pause(ctx, loadLease+time.Duration(rnd.IntN(200))*time.Millisecond) {
			return
		}
		if _, err := c.Complete(ctx, work.Complete); err == nil {
			l.finished.Add(int64(len(work.Complete)))
		}
		_, _ = c.Fail(ctx, work.Fail, time.Duration(rnd.IntN(300))*time.Millisecond, false)
		if _, err := c.Fail(ctx, work.Dead, 0, true); err == nil {
			l.finished.Add(int64(len(work.Dead)))
		}
		_, _ = c.Release(ctx, work.Release)
		if _, err := c.Extend(ctx, work.Extend, loadLease); err == nil {
			if _, err := c.Complete(ctx, work.Extend); err == nil {
				l.finished.Add(int64(len(work.Extend)))
			}
		}
	}
}

// drain stops the producers and waits until the queue has nothing but dead
// tasks.
func (l *load) drain() {
	l.t.Helper()
	l.stopAdding()
	l.producing.Wait()
	ctx, cancel := context.WithTimeout(l.t.Context(), drainTimeout)
	defer cancel()
	asker := l.clients[0]
	for {
		counts, err := asker.Counts(ctx)
		if err == nil && counts.GetReady()+counts.GetDelayed()+counts.GetRetrying()+counts.GetLeased() == 0 {
			break
		}
		if !recorded.Pause(ctx, 50*time.Millisecond) {
			l.t.Fatalf("the queue was not empty after %s: %v (error: %v)", drainTimeout, counts, err)
		}
	}
	l.stopWorking()
	l.consuming.Wait()
	counts, err := asker.Counts(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	if n, err := asker.RecordDead(l.t.Context()); err != nil || int64(n) != counts.Dead {
		l.t.Errorf("%d dead tasks listed (error: %v), %d counted", n, err, counts.Dead)
	}
}

// judge checks the history. On a violation the history is kept as a test
// artifact (go test -artifacts).
func judge(t *testing.T, recorder *history.Recorder) history.Report {
	t.Helper()
	records := recorder.Records()
	report := history.Check(records, history.Options{ClockError: clockError})
	t.Log(report)
	if len(report.Violations) == 0 {
		return report
	}
	t.Errorf("%d violations", len(report.Violations))
	file, err := os.Create(filepath.Join(t.ArtifactDir(), "history.jsonl"))
	if err != nil {
		t.Error(err)
		return report
	}
	defer file.Close()
	if err := history.Write(file, records); err != nil {
		t.Error(err)
	}
	t.Logf("history: %s", file.Name())
	return report
}

// wantSubstance fails when a history proves little because little happened.
func wantSubstance(t *testing.T, report history.Report, tasks, redeliveries, unanswered int) {
	t.Helper()
	if report.Acknowledged < tasks || report.Redeliveries < redeliveries || report.Unknown < unanswered {
		t.Errorf("too little happened to prove anything: want at least %d acknowledged tasks, %d redeliveries, %d unanswered requests", tasks, redeliveries, unanswered)
	}
}
