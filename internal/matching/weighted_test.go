package matching_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// backlogOnTwo is a queue of 32 partitions with a backlog on two of them, that 64 pollers
// drain, each task taking a fixed time.
type backlogOnTwo struct {
	tasks int
	work  time.Duration
	cap   int64 // 0: polls are not weighted
}

// farPeers makes all partitions of an engine seem to be on other nodes. Within a process, offers alone would spread the polls.
type farPeers struct {
	atomic.Pointer[matching.Engine]
}

func (p *farPeers) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	if e := p.Load(); e != nil {
		return e, false, nil
	}
	return nil, false, errors.New("the engine is starting")
}

// drain returns how long it took, or what was done within limit times the ideal.
func (b backlogOnTwo) drain(tb testing.TB, limit int) (took, ideal time.Duration, done int) {
	const partitions, pollers = 32, 64
	peers := &farPeers{}
	f := matchingtest.NewFixture(tb, matchingtest.NewStore(tb, ""), func(o *matching.Options) {
		o.Peers = peers
		o.Scaling = autoscale.Scaling{BacklogInterval: 500 * time.Millisecond}
		// The backlog is old, as one is that needs to be drained: a test does not wait for
		// 5 s until it is.
		o.Forwarding.BacklogAge = 100 * time.Millisecond
	})
	peers.Store(f.Engine)
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{
		Partitions: partitions,
		Scaling:    &v1.QueueScaling{BacklogCap: b.cap},
	}})
	require.NoError(tb, err)
	for n := range b.tasks / 20 {
		var tasks []*v1.TaskSpec
		for range 20 {
			tasks = append(tasks, matchingtest.Spec("x"))
		}
		f.AddTo("q", int32(11+9*(n%2)), tasks...)
	}
	id := routing.Root("default", "q")
	f.Add("q", matchingtest.Spec("x")) // so that the counts are known
	_, err = f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(tb, err)
	if b.cap > 0 {
		await.True(tb, "the backlogs are known", func() bool {
			c := f.Present(id).Counts()
			return len(c.GetBacklog()) == partitions && c.GetBacklog()[11] > 0 && c.GetBacklog()[20] > 0
		})
		newClient(f)
	}
	await.True(tb, "the backlog is old", func() bool {
		return f.Describe("q").GetStats().GetBacklogAge().AsDuration() > 150*time.Millisecond
	})
	ideal = time.Duration(b.tasks+1) * b.work / pollers
	ctx, stop := context.WithTimeout(f.Ctx, time.Duration(limit)*ideal)
	defer stop()
	var n atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for i := range pollers {
		wg.Go(func() {
			req := matchingtest.PollRequest("q", 1, 20*time.Second)
			req.Identity = fmt.Sprint(i)
			for ctx.Err() == nil {
				resp, err := f.PollTasks(ctx, req)
				if err != nil {
					if ctx.Err() == nil {
						tb.Errorf("poll: %v", err)
					}
					return
				}
				if len(resp.GetTasks()) == 0 {
					continue
				}
				time.Sleep(b.work)
				f.Complete("q", resp.GetTasks()...)
				if n.Add(1) == int64(b.tasks+1) {
					took = time.Since(began)
					stop()
				}
			}
		})
	}
	wg.Wait()
	if took == 0 {
		took = time.Since(began)
	}
	return took, ideal, int(n.Load())
}

func (b backlogOnTwo) slower(tb testing.TB, limit int) float64 {
	took, ideal, done := b.drain(tb, limit)
	x := float64(took) / float64(ideal) * float64(b.tasks+1) / float64(done)
	tb.Logf("cap %d: %d of %d tasks in %v, which is %.2f times the ideal", b.cap, done, b.tasks+1, took, x)
	return x
}

func TestWeighted_polls_work_off_a_backlog_on_two_of_32_partitions_far_faster(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		b := backlogOnTwo{tasks: 1280, work: 200 * time.Millisecond}
		without := b.slower(t, 3)
		b.cap = 100_000
		require.Less(t, b.slower(t, 5), without/2)
	})
}

// BenchmarkWeighted tells how much longer than ideal it takes.
func BenchmarkWeighted(b *testing.B) {
	for _, limit := range []int64{0, 100_000} {
		b.Run(fmt.Sprintf("cap=%d", limit), func(b *testing.B) {
			sum := 0.0
			for b.Loop() {
				sum += backlogOnTwo{tasks: 1920, work: 200 * time.Millisecond, cap: limit}.slower(b, 3)
			}
			b.ReportMetric(sum/float64(b.N), "times-ideal")
		})
	}
}

// A poll that waits where nothing is hears of a backlog elsewhere and goes there, well
// before its wait is over.
func TestWeighted_a_waiting_poll_finds_a_backlog_that_its_client_did_not_know(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) {
		o.Scaling = autoscale.Scaling{BacklogInterval: 20 * time.Millisecond}
		o.Forwarding.Off = true
	})
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{
		Partitions: 8, Scaling: &v1.QueueScaling{Mode: v1.QueueScaling_MODE_ON, FixedPartitions: 8, BacklogCap: 1000},
	}})
	require.NoError(t, err)
	f.Describe("q") // loads the root
	await.True(t, "the counts are managed", func() bool { return f.HasPartitions("q", 8, true) })
	f.Poll("q", 1, 0, 0)
	for range 5 {
		var tasks []*v1.TaskSpec
		for range 20 {
			tasks = append(tasks, matchingtest.Spec("x"))
		}
		f.AddTo("q", 6, tasks...)
	}
	for n := range int32(8) {
		await.True(t, "the root has told of the backlog", func() bool {
			o := f.Present(routing.Partition{Namespace: "default", Queue: "q", Number: n})
			return o != nil && queuerow.HasBacklog(o.Counts())
		})
	}
	// Fewer than 32 that are left cannot be told from none.
	got := 0
	for got < 50 {
		n := len(f.Poll("q", 1, 30*time.Second, 0))
		require.Equal(t, 1, n)
		got += n
	}
}
