package matching

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

const keptFor = 3 * time.Hour

func keeping(partitions int32) *v1.QueueConfig {
	return &v1.QueueConfig{Partitions: partitions, KeepCompleted: durationpb.New(keptFor)}
}

func (f *fixture) killNext(text string) {
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.next().GetLeaseToken(), Error: text, NotRetryable: true})
}

func (f *fixture) quotaBytes() int64 {
	used, err := f.Usage(f.ctx, "default")
	require.NoError(f, err)
	return used.Bytes
}

func TestRetention_keepsATaskWholeHoweverItEnds(t *testing.T) {
	withEnds(t, keeping(1), func(f *fixture) {
		redriven := spec("redriven")
		running := spec("running")
		expired := spec("expired")
		private := spec("private")
		f.add("q", redriven)
		for _, text := range []string{"first", "second"} {
			f.killNext(text)
			f.redriveTasks(redriven)
		}
		f.completeWith(f.next(), "INV-42")
		f.add("q", running)
		lease := f.next()
		f.log(lease, "1", 0, "begun")
		f.cancelTask(running)
		expired.TimeToLive = durationpb.New(time.Minute)
		private.KeepCompleted = durationpb.New(0)
		f.add("q", expired, private)
		f.cancelTask(private)

		time.Sleep(keptFor - time.Minute)
		require.Empty(f, f.repair("q", false).GetFindings())
		task := f.get("q", redriven.Id)
		require.Equal(f, "INV-42", string(task.GetResult().GetPayload()))
		require.EqualValues(f, 1, task.Attempt)
		require.Len(f, task.Attempts, 1)
		require.Len(f, task.GetEarlier().GetRedrives(), 2)
		require.Equal(f, []string{"first", "second"}, []string{task.Earlier.Attempts[0].Error, task.Earlier.Attempts[1].Error})
		task = f.get("q", running.Id)
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, task.State)
		require.Equal(f, v1.Attempt_OUTCOME_CANCELLED, task.Attempts[0].Outcome)
		require.Nil(f, task.CompletedAt)
		require.Len(f, f.readLog(lease, 0).GetLines(), 1)
		require.Equal(f, "expired", string(f.get("q", expired.Id).Payload))
		f.requireForgotten(private)
		require.Empty(f, f.matches(inStates(v1.TaskState_TASK_STATE_CANCELLED)), "released filters keep their matches")

		time.Sleep(5 * time.Minute)
		f.requireNothingKept()
		f.requireForgotten(running)
	})
}

func TestRetention_evictsWhatIsExtraFirst(t *testing.T) {
	config := keeping(1)
	config.KeepCompletedBytes = 10_000
	withEnds(t, config, func(f *fixture) {
		completed := spec(strings.Repeat("c", 4000))
		f.add("q", completed)
		f.completeWith(f.next(), "done")
		counted := f.quotaBytes()
		var cancelled []*v1.TaskSpec
		for range 10 {
			s := spec(strings.Repeat("x", 2000))
			f.add("q", s)
			f.cancelTask(s)
			cancelled = append(cancelled, s)
			time.Sleep(time.Second)
		}
		require.Equal(f, counted, f.quotaBytes())
		require.NotEmpty(f, f.get("q", completed.Id).Payload)
		require.NotEmpty(f, f.get("q", cancelled[9].Id).Payload)
		require.Empty(f, f.get("q", cancelled[0].Id).Payload)
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(cancelled[0]))
	})
}

func TestRetention_ofTheServerCountsTowardsNoQuotaAndYieldsToTheQueue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		f := timelessFixture(t, Options{Router: newStore(t, ""), Limits: partition.Limits{KeepCompleted: keptFor}})
		f.makeQueue("q", 1)
		kept, not := spec("kept"), spec("not")
		f.add("q", kept, not)
		lease := f.next()
		f.log(lease, "1", 0, "a line")
		f.completeWith(lease, "result")
		f.update("q", &v1.QueueConfig{KeepCompleted: durationpb.New(0)}, "keep_completed")
		f.complete("q", f.next())
		time.Sleep(2 * time.Hour)
		require.NotNil(f, f.get("q", kept.Id).Result)
		f.requireForgotten(not)
		require.Zero(f, f.quotaBytes())
		require.Empty(f, f.repair("q", false).GetFindings())
	})
}

func TestFindTasks_followsAUniqueValueThroughTheLivesOfItsTasks(t *testing.T) {
	withEnds(t, keeping(4), func(f *fixture) {
		add := func() *v1.TaskSpec {
			s := spec("")
			s.Unique = &v1.Unique{Value: "order-17"}
			f.add("q", s)
			return s
		}
		find := func() (id string) {
			resp, err := f.FindTasks(f.ctx, &v1.FindTasksRequest{Namespace: "default", Unique: "order-17"})
			require.NoError(f, err)
			for _, ref := range resp.Tasks {
				id += ref.Id
			}
			return id
		}
		require.Empty(f, find())
		first := add()
		require.Equal(f, first.Id, find())
		f.killNext("broken")
		require.Equal(f, first.Id, find())
		second := add()
		f.cancelTask(second)
		require.Equal(f, second.Id, find())
		f.redriveTasks(first)
		require.Equal(f, first.Id, find(), "the one that goes on")
		f.complete("q", f.next())
		f.setPartitionCount("q", 7)
		time.Sleep(time.Hour)
		require.NotEmpty(f, find())
		time.Sleep(keptFor)
		require.Empty(f, find())
	})
}

func TestFindTasks_neverFallsBackOnAnEarlierResult(t *testing.T) {
	for _, laterKeptFor := range []time.Duration{0, time.Minute, time.Hour} {
		withEnds(t, keeping(1), func(f *fixture) {
			earlier, later := spec(""), spec("")
			earlier.KeepCompleted = durationpb.New(20 * time.Minute)
			later.KeepCompleted = durationpb.New(laterKeptFor)
			for _, s := range []*v1.TaskSpec{earlier, later} {
				s.Unique = &v1.Unique{Value: "7"}
				f.add("q", s)
				f.complete("q", f.next())
			}
			for range 2 { // before and after the earlier one goes
				time.Sleep(15 * time.Minute)
				resp, err := f.FindTasks(f.ctx, &v1.FindTasksRequest{Namespace: "default", Unique: "7"})
				require.NoError(f, err)
				if laterKeptFor < time.Hour {
					require.Empty(f, resp.Tasks)
				} else {
					require.Len(f, resp.Tasks, 1)
					require.Equal(f, later.Id, resp.Tasks[0].Id)
				}
				require.Empty(f, f.repair("q", false).GetFindings())
			}
		})
	}
}

func TestRetention_keepsTheErrorOfARemovedDeadTaskAndNothingOfAPurgedOne(t *testing.T) {
	withEnds(t, keeping(1), func(f *fixture) {
		dead, purged := spec("dead"), spec("secret")
		f.add("q", dead, purged)
		f.killNext("declined")
		f.cancelTask(dead)
		_, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
		require.NoError(f, err)
		require.Equal(f, "declined", f.get("q", dead.Id).LastError)
		require.Empty(f, f.get("q", purged.Id).Payload)
	})
}

func TestRetention_showsTheAttemptsOfATaskThatIsBackFromADeadLetterQueue(t *testing.T) {
	config := keeping(1)
	config.DeadLetterQueue = "dlq"
	withEnds(t, config, func(f *fixture) {
		s := spec("")
		f.add("q", s)
		for _, text := range []string{"first", "second"} {
			f.killNext(text)
			time.Sleep(time.Minute)
			f.redriveIn("dlq", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "q"})
		}
		f.complete("q", f.next())
		earlier := f.get("q", s.Id).GetEarlier()
		require.Len(f, earlier.GetRedrives(), 2)
		require.Equal(f, []string{"first", "second"}, []string{earlier.Attempts[0].Error, earlier.Attempts[1].Error})
		require.Empty(f, f.repair("q", false).GetFindings())
		time.Sleep(keptFor + time.Hour)
		f.requireNothingKept()
	})
}

func TestKindStats_surviveReloadsAndShrinkingAndRankWhatGotSlower(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 3}, func(f *fixture) {
		for hour := range 4 {
			for i := range 12 {
				s := spec("")
				s.Kind = fmt.Sprint("kind", i%2)
				f.add("q", s)
				lease := f.next()
				if i%5 == 0 {
					f.unloadAll("q", 3)
				}
				time.Sleep(time.Second * time.Duration(1+8*(i%2)*(hour/2)))
				f.complete("q", lease)
			}
			time.Sleep(time.Hour)
		}
		f.setPartitionCount("q", 1)
		for range 30 {
			f.poll("q", 1, time.Minute, 0)
		}
		row, err := f.GetRow(f.ctx, "default", "q")
		require.NoError(f, err)
		require.EqualValues(f, 1, max(row.GetReadPartitions(), row.GetLeftPartitions()))
		resp, err := f.ListKindStats(f.ctx, &v1.ListKindStatsRequest{Namespace: "default", Hours: 24, StepHours: 1, Limit: 10})
		require.NoError(f, err)
		require.Len(f, resp.Kinds, 2)
		slow, steady := resp.Kinds[0], resp.Kinds[1]
		require.Equal(f, "kind1", slow.Kind)
		require.EqualValues(f, 24, slow.Total.Completed)
		require.EqualValues(f, 12, slow.GetSlower().GetAfter().GetRuns())
		require.InDelta(f, 9, slow.Slower.After.MeanRunTime.AsDuration().Seconds(), 0.5)
		require.Nil(f, steady.Slower)
	})
}
