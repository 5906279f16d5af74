package observe_test

import (
	"context"
	"fmt"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// outage is how workers behave while a service that their tasks call is down.
type outage struct {
	// An attempt fails after timeout. Its lease is not extended.
	timeout, lease time.Duration
	// restart says that a worker whose attempt has timed out dies, and comes back under a new name.
	restart bool
}

// callers are workers with one place each, whose tasks take a second while the service is up.
type callers struct {
	outage
	f       *matchingtest.Fixture
	queue   string
	down    atomic.Bool
	names   atomic.Int32
	stops   []context.CancelFunc
	running sync.WaitGroup
}

func (c *callers) resize(n int) {
	for ; len(c.stops) > n; c.stops = c.stops[1:] {
		c.stops[0]()
	}
	for len(c.stops) < n {
		ctx, stop := context.WithCancel(c.f.Ctx)
		c.stops = append(c.stops, stop)
		c.running.Go(func() { c.work(ctx) })
	}
}

func (c *callers) work(ctx context.Context) {
	req := matchingtest.PollRequest(c.queue, 1, 20*time.Second)
	req.Identity, req.LeaseTime = fmt.Sprint("worker-", c.names.Add(1)), durationpb.New(c.lease)
	for ctx.Err() == nil {
		resp, _ := c.f.PollTasks(ctx, proto.CloneOf(req))
		for _, task := range resp.GetTasks() {
			began := time.Now()
			for time.Sleep(time.Second); c.down.Load() && time.Since(began) < c.timeout && ctx.Err() == nil; {
				time.Sleep(time.Second)
			}
			// The lease may have expired, so the results do not matter.
			switch token := task.GetLeaseToken(); {
			case !c.down.Load():
				_, _ = c.f.CompleteTasks(c.f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: c.queue, LeaseTokens: [][]byte{token}})
			case c.restart:
				req.Identity = fmt.Sprint("worker-", c.names.Add(1))
			case ctx.Err() == nil:
				_, _ = c.f.FailTasks(c.f.Ctx, &v1.FailTasksRequest{Namespace: "default", Queue: c.queue, Failures: []*v1.FailTasksRequest_Failure{{LeaseToken: token}}})
			}
		}
	}
}

// An autoscaler without any damping follows the number every 10 s. Two tasks are added each second, so three workers are
// right before the outage, and five or six for what piles up in four minutes.
func TestWorkersWanted_doNotRiseInAnOutageNorOvershootAfterIt(t *testing.T) {
	tier.Declare(t, tier.CI)
	outages := map[string]outage{
		"fails at once":           {timeout: time.Second, lease: time.Minute},
		"times out":               {timeout: 25 * time.Second, lease: time.Minute},
		"hangs":                   {timeout: time.Hour, lease: time.Hour},
		"hangs beyond the lease":  {timeout: time.Hour, lease: 10 * time.Second},
		"times out after a lease": {timeout: 70 * time.Second, lease: 10 * time.Second},
		"is killed by a watchdog": {timeout: 20 * time.Second, lease: time.Minute, restart: true},
	}
	// The seconds before the outage, and its own.
	courses := [][2]int{{75, 100}, {140, 50}}
	if tier.Long() {
		courses = append(courses, [2]int{35, 45}, [2]int{40, 200}, [2]int{115, 130}, [2]int{200, 240}, [2]int{185, 25})
	}
	for name, o := range outages {
		for _, course := range courses {
			for _, follow := range []bool{true, false} {
				if follow || tier.Long() || (course == courses[0] && o.lease < o.timeout) {
					t.Run(fmt.Sprintf("%s/%v/follow=%v", name, course, follow), func(t *testing.T) {
						matchingtest.InBubble(t, func(t *testing.T) { playOutage(t, o, course[0], course[1], follow) })
					})
				}
			}
		}
	}
}

var stalledFor = regexp.MustCompile(`^(?:no tasks have completed|.* running, but none has finished) in (\w+)`)

func playOutage(t *testing.T, o outage, before, during int, follow bool) {
	reg := prometheus.NewRegistry()
	f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
	f.MakeQueue("q", 1)
	c := &callers{outage: o, f: f, queue: "q"}
	defer func() { c.resize(0); c.running.Wait() }()
	// The history is recorded at full seconds, and should not always find the workers between two tasks.
	time.Sleep(100 * time.Millisecond)
	c.resize(3)
	var course []string
	var causes []v1.QueueExplanation_Cause
	defer func() { t.Log(course) }()
	run := func(seconds, most int, check func(second int, e *v1.QueueExplanation)) {
		course = append(course, "|")
		for second := range seconds {
			f.AddSome("q", 2)
			// The looks come at moments when the workers do nothing, so that no order of goroutines matters.
			if time.Sleep(700 * time.Millisecond); second%5 == 4 {
				e, metric := f.QueueExplanation("q"), int(matchingtest.MetricValues(t, reg)["workers_wanted q"])
				wanted := int(e.GetWorkers().GetWanted())
				course = append(course, fmt.Sprint(wanted, "/", metric))
				assert.LessOrEqual(t, max(wanted, metric), most, "after %d s: %v", second, e)
				if check(second, e); follow && second%10 == 9 {
					c.resize(wanted)
				}
			}
			time.Sleep(300 * time.Millisecond)
		}
	}
	run(before, 5, func(int, *v1.QueueExplanation) {})

	// Which worker gets a task is left to chance, so the bounds have some room.
	// If an outage begins and ends within the first two minutes of a queue, nothing shows what a worker should achieve.
	inOutage, afterwards := 5, 8
	// And in its first minute, nothing shows how many workers it had before they were restarted under new names.
	if before+during < 120 || o.restart && before < 60 {
		inOutage, afterwards = 8, 12
	}

	// Until an outage has lasted some seconds, it looks like a small backlog, which may be worth one more worker.
	c.down.Store(true)
	run(during, inOutage, func(second int, e *v1.QueueExplanation) {
		assert.NotEqual(t, v1.QueueExplanation_CAUSE_MORE_ADDED, e.GetCause(), "the rate of adds never changes: %v", e)
		if m := stalledFor.FindStringSubmatch(e.GetSummary()); m != nil {
			d, err := time.ParseDuration(m[1])
			require.NoError(t, err)
			assert.InDelta(t, second, d.Seconds(), 2, e.GetSummary())
		}
		if time.Duration(second)*time.Second > o.timeout+15*time.Second {
			causes = append(causes, e.GetCause())
		}
	})
	assert.NotContains(t, causes, v1.QueueExplanation_CAUSE_WORKERS_GONE, "workers that have come back once are not gone")

	c.down.Store(false)
	var last *v1.QueueExplanation
	run(170, afterwards, func(_ int, e *v1.QueueExplanation) { last = e })
	assert.GreaterOrEqual(t, last.GetWorkers().GetWanted(), int32(2), "%v", last)
	assert.True(t, !follow || last.GetReady() < int64(during), "half of the backlog is left: %v", last)
}
