package history_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

func killNext(f *matchingtest.Fixture, text string) {
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), Error: text, NotRetryable: true})
}

func quotaBytes(f *matchingtest.Fixture) int64 {
	used, err := f.Usage(f.Ctx, "default")
	require.NoError(f, err)
	return used.Bytes
}

func TestRetention_keepsATaskWholeHoweverItEnds(t *testing.T) {
	matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
		redriven := matchingtest.Spec("redriven")
		running := matchingtest.Spec("running")
		expired := matchingtest.Spec("expired")
		private := matchingtest.Spec("private")
		f.Add("q", redriven)
		for _, text := range []string{"first", "second"} {
			killNext(f, text)
			f.RedriveTasks(redriven)
		}
		f.CompleteWith(f.Next(), "INV-42")
		f.Add("q", running)
		lease := f.Next()
		f.WriteLog(lease, "1", 0, "begun")
		f.Cancel(running)
		expired.TimeToLive = durationpb.New(time.Minute)
		private.KeepCompleted = durationpb.New(0)
		f.Add("q", expired, private)
		f.Cancel(private)

		time.Sleep(matchingtest.KeptFor - time.Minute)
		require.Empty(f, f.Repair("q", false).GetFindings())
		task := f.Get("q", redriven.Id)
		require.Equal(f, "INV-42", string(task.GetResult().GetPayload()))
		require.EqualValues(f, 1, task.Attempt)
		require.Len(f, task.Attempts, 1)
		require.Len(f, task.GetEarlier().GetRedrives(), 2)
		require.Equal(f, []string{"first", "second"}, []string{task.Earlier.Attempts[0].Error, task.Earlier.Attempts[1].Error})
		task = f.Get("q", running.Id)
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, task.State)
		require.Equal(f, v1.Attempt_OUTCOME_CANCELLED, task.Attempts[0].Outcome)
		require.Nil(f, task.CompletedAt)
		require.Len(f, f.LogOf(lease, 0).GetLines(), 1)
		require.Equal(f, "expired", string(f.Get("q", expired.Id).Payload))
		requireForgotten(f, private)
		require.Empty(f, f.Matches(matchingtest.InStates(v1.TaskState_TASK_STATE_CANCELLED)), "released filters keep their matches")

		time.Sleep(5 * time.Minute)
		f.RequireNothingKept()
		requireForgotten(f, running)
	})
}

func TestRetention_evictsWhatIsExtraFirst(t *testing.T) {
	config := matchingtest.Keeping(1)
	config.KeepCompletedBytes = 10_000
	matchingtest.WithEnds(t, config, func(f *matchingtest.Fixture) {
		completed := matchingtest.Spec(strings.Repeat("c", 4000))
		f.Add("q", completed)
		f.CompleteWith(f.Next(), "done")
		counted := quotaBytes(f)
		var cancelled []*v1.TaskSpec
		for range 10 {
			s := matchingtest.Spec(strings.Repeat("x", 2000))
			f.Add("q", s)
			f.Cancel(s)
			cancelled = append(cancelled, s)
			time.Sleep(time.Second)
		}
		require.Equal(f, counted, quotaBytes(f))
		require.NotEmpty(f, f.Get("q", completed.Id).Payload)
		require.NotEmpty(f, f.Get("q", cancelled[9].Id).Payload)
		require.Empty(f, f.Get("q", cancelled[0].Id).Payload)
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(cancelled[0]))
	})
}

func TestRetention_ofTheServerCountsTowardsNoQuotaAndYieldsToTheQueue(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Limits: partition.Limits{KeepCompleted: matchingtest.KeptFor}})
		f.MakeQueue("q", 1)
		kept, not := matchingtest.Spec("kept"), matchingtest.Spec("not")
		f.Add("q", kept, not)
		lease := f.Next()
		f.WriteLog(lease, "1", 0, "a line")
		f.CompleteWith(lease, "result")
		f.Update("q", &v1.QueueConfig{KeepCompleted: durationpb.New(0)}, "keep_completed")
		f.Complete("q", f.Next())
		time.Sleep(2 * time.Hour)
		require.NotNil(f, f.Get("q", kept.Id).Result)
		requireForgotten(f, not)
		require.Zero(f, quotaBytes(f))
		require.Empty(f, f.Repair("q", false).GetFindings())
	})
}

func TestFindTasks_followsAUniqueValueThroughTheLivesOfItsTasks(t *testing.T) {
	matchingtest.WithEnds(t, matchingtest.Keeping(4), func(f *matchingtest.Fixture) {
		add := func() *v1.TaskSpec {
			s := matchingtest.Spec("")
			s.Unique = &v1.Unique{Value: "order-17"}
			f.Add("q", s)
			return s
		}
		find := func() (id string) {
			resp, err := f.FindTasks(f.Ctx, &v1.FindTasksRequest{Namespace: "default", Unique: "order-17"})
			require.NoError(f, err)
			for _, ref := range resp.Tasks {
				id += ref.Id
			}
			return id
		}
		require.Empty(f, find())
		first := add()
		require.Equal(f, first.Id, find())
		killNext(f, "broken")
		require.Equal(f, first.Id, find())
		second := add()
		f.Cancel(second)
		require.Equal(f, second.Id, find())
		f.RedriveTasks(first)
		require.Equal(f, first.Id, find(), "the one that goes on")
		f.Complete("q", f.Next())
		f.SetPartitionCount("q", 7)
		time.Sleep(time.Hour)
		require.NotEmpty(f, find())
		time.Sleep(matchingtest.KeptFor)
		require.Empty(f, find())
	})
}

func TestFindTasks_neverFallsBackOnAnEarlierResult(t *testing.T) {
	for _, laterKeptFor := range []time.Duration{0, time.Minute, time.Hour} {
		matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
			earlier, later := matchingtest.Spec(""), matchingtest.Spec("")
			earlier.KeepCompleted = durationpb.New(20 * time.Minute)
			later.KeepCompleted = durationpb.New(laterKeptFor)
			for _, s := range []*v1.TaskSpec{earlier, later} {
				s.Unique = &v1.Unique{Value: "7"}
				f.Add("q", s)
				f.Complete("q", f.Next())
			}
			for range 2 { // before and after the earlier one goes
				time.Sleep(15 * time.Minute)
				resp, err := f.FindTasks(f.Ctx, &v1.FindTasksRequest{Namespace: "default", Unique: "7"})
				require.NoError(f, err)
				if laterKeptFor < time.Hour {
					require.Empty(f, resp.Tasks)
				} else {
					require.Len(f, resp.Tasks, 1)
					require.Equal(f, later.Id, resp.Tasks[0].Id)
				}
				require.Empty(f, f.Repair("q", false).GetFindings())
			}
		})
	}
}

func TestRetention_keepsTheErrorOfARemovedDeadTaskAndNothingOfAPurgedOne(t *testing.T) {
	for _, byOperation := range []bool{false, true} {
		matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
			dead, purged := matchingtest.Spec("dead"), matchingtest.Spec(strings.Repeat("secret", 1000))
			purged.KeepCompleted = durationpb.New(time.Hour)
			f.Add("q", dead, purged)
			killNext(f, "declined")
			f.Cancel(dead)
			_, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q", KeepDeadLetters: byOperation})
			require.NoError(f, err)
			require.Equal(f, "declined", f.Get("q", dead.Id).LastError)
			require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.Get("q", purged.Id).State)
			require.Empty(f, f.Get("q", purged.Id).Payload)
		})
	}
}

func TestRetention_showsTheAttemptsOfATaskThatIsBackFromADeadLetterQueue(t *testing.T) {
	config := matchingtest.Keeping(1)
	config.DeadLetterQueue = "dlq"
	matchingtest.WithEnds(t, config, func(f *matchingtest.Fixture) {
		s := matchingtest.Spec("")
		f.Add("q", s)
		for _, text := range []string{"first", "second"} {
			killNext(f, text)
			time.Sleep(time.Minute)
			f.RedriveIn("dlq", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "q"})
		}
		f.Complete("q", f.Next())
		earlier := f.Get("q", s.Id).GetEarlier()
		require.Len(f, earlier.GetRedrives(), 2)
		require.Equal(f, []string{"first", "second"}, []string{earlier.Attempts[0].Error, earlier.Attempts[1].Error})
		require.Empty(f, f.Repair("q", false).GetFindings())
		time.Sleep(matchingtest.KeptFor + time.Hour)
		f.RequireNothingKept()
	})
}

func TestKindStats_surviveReloadsAndShrinkingAndRankWhatGotSlower(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		for hour := range 4 {
			for i := range 12 {
				s := matchingtest.Spec("")
				s.Kind = fmt.Sprint("kind", i%2)
				f.Add("q", s)
				lease := f.Next()
				if i%5 == 0 {
					f.UnloadAll("q", 3)
				}
				time.Sleep(time.Second * time.Duration(1+8*(i%2)*(hour/2)))
				f.Complete("q", lease)
			}
			time.Sleep(time.Hour)
		}
		f.SetPartitionCount("q", 1)
		for range 30 {
			f.Poll("q", 1, time.Minute, 0)
		}
		row, err := f.GetRow(f.Ctx, "default", "q")
		require.NoError(f, err)
		require.EqualValues(f, 1, max(row.GetReadPartitions(), row.GetLeftPartitions()))
		resp, err := f.ListKindStats(f.Ctx, &v1.ListKindStatsRequest{Namespace: "default", Hours: 24, StepHours: 1, Limit: 10})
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
