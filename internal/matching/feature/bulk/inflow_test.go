package bulk_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestExplainQueue_neverCallsAGrowingBacklogCatchingUp(t *testing.T) {
	later := func(d time.Duration, step time.Duration) func(int, *v1.TaskSpec) {
		return func(i int, s *v1.TaskSpec) { s.Delay = durationpb.New(d + time.Duration(i)*step) }
	}
	for name, c := range map[string]struct {
		prepare func(f *matchingtest.Fixture)
		update  *matchingtest.TaskUpdate
		summary string
	}{
		"redrive": {func(f *matchingtest.Fixture) { f.AddSpecs(900, nil); f.KillReady(map[string]int{}) },
			&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_REDRIVE, RateLimit: 5}, "; an operation is redriving tasks at 5/s$"},
		"run now": {func(f *matchingtest.Fixture) { f.AddSpecs(900, later(time.Hour, 0)) },
			&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_RUN_NOW, RateLimit: 5}, "; an operation is running delayed tasks early at 5/s$"},
		"delays that end": {func(f *matchingtest.Fixture) { f.AddSpecs(900, later(6*time.Minute, time.Second/5)) }, nil, "^tasks become ready faster"},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
				c.prepare(f)
				time.Sleep(6 * time.Minute)
				workers := &matchingtest.Crew{F: f, Queue: "q", Run: time.Second}
				workers.Resize(1)
				defer workers.Stop()
				if c.update != nil {
					f.StartUpdate(c.update)
				}
				for time.Sleep(30 * time.Second); f.Describe("q").GetCounts().GetReady() < 600; time.Sleep(7 * time.Second) {
					e := f.QueueExplanation("q")
					require.Regexp(f, c.summary, e.GetSummary())
					require.NotEqual(f, v1.QueueExplanation_CAUSE_BACKLOG, e.GetCause())
					require.Nil(f, e.GetDoneIn())
					require.InDelta(f, 5, e.GetWorkers().GetToKeepUp(), 2, "%v", e)
				}
				time.Sleep(3 * time.Minute)
				require.Equal(f, "draining a backlog at 1/s", f.QueueExplanation("q").GetSummary())
			})
		})
	}
}

func TestExplainQueue_countsTheDeadLettersBehindTheFirstOfAKey(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("letters", &v1.QueueConfig{Ordered: true})
		f.Update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		f.AddSpecs(3, func(_ int, s *v1.TaskSpec) { s.Key = "k" })
		f.KillReady(map[string]int{})
		time.Sleep(2 * time.Minute)
		require.Equal(f, "has dead letters and no consumer (3 tasks waiting)", f.QueueExplanation("letters").GetSummary())
	})
}

func TestExplainQueue_takesAStoreOfDeadLettersForNoOutage(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Partitions: 1, Registerer: reg})
		f.MakeQueue("letters", 1)
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{DeadLetterQueue: "letters"}})
		require.NoError(t, err)
		f.AddSpecs(3, nil)
		f.KillReady(map[string]int{})
		for range 2 {
			time.Sleep(2 * time.Minute)
			e := f.QueueExplanation("letters")
			require.Equal(t, "has dead letters and no consumer (3 tasks waiting)", e.GetSummary())
			require.Equal(t, "switchyard queue errors letters", e.GetNextStep())
			require.False(t, e.GetBehind())
			require.EqualValues(t, 1, e.GetWorkers().GetWanted(), "an autoscaler can start the first consumer")
			require.EqualValues(t, 1, matchingtest.MetricValues(t, reg)["workers_wanted letters"])
			require.EqualValues(t, 1, matchingtest.MetricValues(t, reg)["queue_dead_letters letters"])
			page, err := f.ListTasks(f.Ctx, &v1.ListTasksRequest{Namespace: "default", Queue: "letters", PageSize: 1, ScanLimit: 10})
			require.NoError(t, err)
			id := page.GetTasks()[0].GetId()
			why, err := f.ExplainTask(f.Ctx, &v1.ExplainTaskRequest{Namespace: "default", Queue: "letters", Id: id})
			require.NoError(t, err)
			require.Equal(t, `it is a dead letter from queue "q"`, why.GetReasons()[0].GetText())
			require.Len(t, why.GetReasons()[0].GetRemedies(), 1)
			require.Equal(t, "switchyard task update letters "+id+" --move-to q", why.GetReasons()[0].GetRemedies()[0].GetCommand())
			f.UnloadAll("letters", 1)
		}

		// Workers that have taken a letter are missed for a while. Perhaps somebody has only looked at one.
		f.Complete("letters", f.Poll("letters", 1, time.Second, time.Minute)[0])
		f.UnloadAll("letters", 1)
		time.Sleep(10 * time.Minute)
		require.Equal(t, v1.QueueExplanation_CAUSE_NO_WORKERS, f.QueueExplanation("letters").GetCause())
		time.Sleep(55 * time.Minute)
		require.Equal(t, "has dead letters and no consumer (2 tasks waiting)", f.QueueExplanation("letters").GetSummary())
		require.EqualValues(t, 1, matchingtest.MetricValues(t, reg)["workers_wanted letters"])
		require.EqualValues(t, 1, matchingtest.MetricValues(t, reg)["queue_dead_letters letters"])

		// Those that have taken other tasks are missed for good.
		urgent := matchingtest.Spec("work")
		urgent.Priority = 1
		f.Add("letters", urgent)
		f.Complete("letters", f.Poll("letters", 1, time.Second, time.Minute)[0])
		time.Sleep(70 * time.Minute)
		e := f.QueueExplanation("letters")
		require.Equal(t, v1.QueueExplanation_CAUSE_NO_WORKERS, e.GetCause())
		require.EqualValues(t, 1, e.GetWorkers().GetWanted())
		require.Zero(t, matchingtest.MetricValues(t, reg)["queue_dead_letters letters"])
	})
}

func TestExplainQueue_hasTheRateOfASlowQueueFromItsStartOn(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{RateLimit: new(0.5)}, func(f *matchingtest.Fixture) {
		time.Sleep(100 * time.Second)
		workers := &matchingtest.Crew{F: f, Queue: "q", Run: 10 * time.Millisecond}
		workers.Resize(1)
		defer workers.Stop()
		f.AddSome("q", 200)
		for second := 36; second < 200; second += 3 {
			if time.Sleep(3 * time.Second); second == 36 {
				time.Sleep(33 * time.Second)
			}
			require.InEpsilon(f, 0.5, f.QueueExplanation("q").GetCompleteRate(), 0.15, "after %d s", second)
		}
	})
}

func TestExplainQueue_suggestsARateLimitAboveWhatIsAdded(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{RateLimit: new(1.0)}, func(f *matchingtest.Fixture) {
		workers := &matchingtest.Crew{F: f, Queue: "q", Run: 10 * time.Millisecond}
		workers.Resize(1)
		defer workers.Stop()
		for range 40 {
			f.AddSome("q", 3)
			time.Sleep(time.Second)
		}
		require.Equal(f, "switchyard queue update q --rate-limit 4", f.QueueExplanation("q").GetNextStep())
	})
}

func TestExplainQueue_wantsOneWorkerForOneTaskThatKillsThem(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		f.AddSome("q", 1)
		for i := range 8 {
			req := matchingtest.PollRequest("q", 1, time.Minute)
			req.Identity, req.LeaseTime = fmt.Sprint("worker-", i), durationpb.New(5*time.Second)
			_, err := f.PollTasks(f.Ctx, req)
			require.NoError(f, err)
			time.Sleep(2 * time.Second)
			w := f.QueueExplanation("q").GetWorkers()
			require.LessOrEqual(f, w.GetWanted(), int32(1), "attempt %d", i)
			require.LessOrEqual(f, w.GetPresent(), int32(1), "attempt %d", i)
		}
	})
}

func TestStopOperation_saysWhatAFullQueueHasNotAccepted(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "full", Config: &v1.QueueConfig{MaxLength: 10}})
		require.NoError(f, err)
		f.AddSpecs(100, nil)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "full"})
		time.Sleep(20 * time.Second)
		require.Contains(f, stopUpdate(f, id).GetProblem(), `queue "full" had not accepted 90 of the tasks`)
		require.Equal(f, "no workers are polling; the queue is full (10 tasks) and rejecting new tasks", f.QueueExplanation("full").GetSummary())
	})
}

func TestExplainQueue_namesAMoveAtBothOfItsEnds(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{}, func(f *matchingtest.Fixture) {
		f.MakeQueue("to", 4)
		f.AddSpecs(100, nil)
		id := f.StartUpdate(&matchingtest.TaskUpdate{Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "to", RateLimit: 0.5})
		time.Sleep(90 * time.Second)
		require.Contains(f, f.QueueExplanation("q").GetSummary(), `; an operation is moving tasks to queue "to" at 0.5/s`)
		require.Contains(f, f.QueueExplanation("to").GetSummary(), `; an operation is moving tasks here from queue "q" at 0.5/s`)
		stopUpdate(f, id)
		require.NotContains(f, f.QueueExplanation("q").GetSummary()+f.QueueExplanation("to").GetSummary(), "operation")
	})
}
