package history_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func requireForgotten(f *matchingtest.Fixture, s *v1.TaskSpec) {
	f.Helper()
	_, err := f.GetTask(f.Ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.Equal(f, reason.TaskNotFound, reason.Of(err))
}

func TestOutcome_countsFromTheEndAndSwallowsNoAdd(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		completed, cancelled, again := matchingtest.Spec("1"), matchingtest.Spec("2"), matchingtest.Spec("3")
		f.Add("q", completed, again, cancelled)
		first, second := f.Next(), f.Next()
		time.Sleep(11 * time.Minute)
		f.Complete("q", first)
		f.CompleteWith(second, "old")
		f.Cancel(cancelled)

		require.False(f, f.Add("q", again)[0].GetAlreadyAdded())
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.State(again))
		f.Complete("q", f.Next())
		require.Nil(f, f.Get("q", again.GetId()).GetResult(), "the result of the earlier task with this ID")

		time.Sleep(9 * time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, f.State(completed))
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.State(cancelled))
		dependent := matchingtest.Spec("4")
		dependent.After = []*v1.TaskRef{{Id: completed.GetId()}}
		require.Nil(f, f.Add("q", dependent)[0].GetError())
		time.Sleep(3 * time.Minute)
		requireForgotten(f, completed)
	})
}

func TestResult_staysForItsTimeAndForItsDependents(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, KeepResult: durationpb.New(10 * time.Second)}, func(f *matchingtest.Fixture) {
		plain, longer, early, late := matchingtest.Spec(""), matchingtest.Spec(""), matchingtest.Spec(""), matchingtest.Spec("")
		longer.KeepResult = durationpb.New(11 * time.Minute)
		f.Add("q", plain, longer, early, late)
		f.CreateWith("other", &v1.QueueConfig{Partitions: 1})
		dependent := func(of *v1.TaskSpec) *v1.TaskSpec {
			s := matchingtest.Spec("")
			s.After = []*v1.TaskRef{{Id: of.GetId(), Queue: "q"}}
			require.Nil(f, f.Add("other", s)[0].GetError())
			return s
		}
		dependent(early)
		for range 4 {
			l := f.Next()
			f.CompleteWith(l, l.GetId())
		}
		dependent(late)
		kept := func() (states []v1.ResultState) {
			for _, s := range []*v1.TaskSpec{plain, longer, early, late} {
				task := f.Get("q", s.GetId())
				if states = append(states, task.GetResultState()); task.GetResult() != nil {
					require.Equal(f, s.GetId(), string(task.GetResult().GetPayload()))
				}
			}
			return states
		}
		const yes, no = v1.ResultState_RESULT_STATE_KEPT, v1.ResultState_RESULT_STATE_EXPIRED
		time.Sleep(9 * time.Second)
		require.Equal(f, []v1.ResultState{yes, yes, yes, yes}, kept())
		f.UnloadAll("q", 1)
		time.Sleep(2 * time.Minute)
		require.Equal(f, []v1.ResultState{no, yes, yes, yes}, kept())
		require.Empty(f, f.Repair("q", false).GetFindings())

		readers := f.Poll("other", 2, 0, time.Hour)
		require.ElementsMatch(f, []string{early.GetId(), late.GetId()}, []string{readers[0].GetAfter()[0].GetId(), readers[1].GetAfter()[0].GetId()})
		f.Complete("other", readers...)
		time.Sleep(time.Minute)
		require.Equal(f, []v1.ResultState{no, yes, no, no}, kept())
		time.Sleep(9 * time.Minute)
		f.RequireNothingKept()
		requireForgotten(f, plain)
		requireForgotten(f, longer)
	})
}

func TestKeepCompleted_keepsWholeTasksWithinTheirAgeAndSize(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Minute), KeepResult: durationpb.New(time.Minute)}, func(f *matchingtest.Fixture) {
		retried, late, not := matchingtest.Spec("mail to Ann@example.com"), matchingtest.Spec("mail to bob"), matchingtest.Spec("mail to ann, secret")
		not.KeepCompleted = durationpb.New(0)
		f.Add("q", retried)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), Error: "refused", RetryDelay: durationpb.New(0)})
		f.CompleteWith(f.Next(), "sent")
		f.Add("q", late)
		l := f.Poll("q", 1, 0, time.Second)[0]
		time.Sleep(2 * time.Second)
		f.CompleteWith(l, "sent late")
		f.Add("q", not)
		f.Complete("q", f.Next())
		require.Empty(f, f.Repair("q", false).GetFindings())

		outcomes := func(s *v1.TaskSpec) (all []v1.Attempt_Outcome) {
			task := f.Get("q", s.GetId())
			require.Equal(f, s.GetPayload(), task.GetPayload())
			for _, a := range task.GetAttempts() {
				all = append(all, a.GetOutcome())
			}
			return all
		}
		require.Equal(f, []v1.Attempt_Outcome{v1.Attempt_OUTCOME_FAILED, v1.Attempt_OUTCOME_COMPLETED}, outcomes(retried))
		require.Equal(f, []v1.Attempt_Outcome{v1.Attempt_OUTCOME_COMPLETED}, outcomes(late))
		require.Equal(f, "sent late", string(f.Get("q", late.GetId()).GetResult().GetPayload()))
		list := func(text string) (payloads []string) {
			tasks, _, _ := f.ListAll(&v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 1, IncludePayloads: true,
				Filter: &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_COMPLETED}, PayloadContains: text}})
			for _, task := range tasks {
				payloads = append(payloads, string(task.GetPayload()))
			}
			return payloads
		}
		require.Equal(f, []string{"", "mail to Ann@example.com", "mail to bob"}, list(""))
		require.Equal(f, []string{"mail to Ann@example.com"}, list("ANN"))

		f.Update("q", &v1.QueueConfig{KeepCompletedBytes: 60}, "keep_completed_bytes")
		time.Sleep(time.Second)
		require.Equal(f, []string{"mail to bob"}, list("mail"))
		require.Equal(f, "sent", string(f.Get("q", retried.GetId()).GetResult().GetPayload()))
		time.Sleep(11 * time.Minute)
		f.RequireNothingKept()
	})
}

func TestKept_isCountedWhateverIsLoaded(t *testing.T) {
	matchingtest.WithGauges(t, matching.Options{}, func(t *testing.T, f *matchingtest.GaugeRig) {
		f.MakeQueue("q", 2)
		kept := func() *v1.KeptCounts {
			d, err := f.DescribeQueue(f.Ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			return d.GetKept()
		}
		f.Add("q", matchingtest.Spec("nothing stays"))
		f.Complete("q", f.Next())
		require.Nil(t, kept())
		f.Add("q", matchingtest.Spec("only its result stays"))
		f.CompleteWith(f.Next(), "result")
		require.EqualExportedValues(t, &v1.KeptCounts{Tasks: 1}, kept())

		for n := range int32(2) {
			whole := matchingtest.Spec(strings.Repeat("x", 1000))
			whole.KeepCompleted = durationpb.New(time.Hour)
			f.AddTo("q", n, whole)
			f.Complete("q", f.Next())
		}
		want := kept()
		require.EqualValues(t, 3, want.GetTasks())
		require.InDelta(t, 2100, want.GetCompletedBytes(), 100)
		f.UnloadAll("q", 2)
		require.EqualExportedValues(t, want, kept())
		shown := f.Gauges()
		require.Subset(t, shown, map[string]float64{"kept_tasks q": 3, "kept_completed_bytes q": float64(want.GetCompletedBytes())})
		require.NotContains(t, shown, "backlog_age_seconds q")
	})
}

func doneOf(results []*v1.AwaitTasksResponse_Result) (n int) {
	for _, r := range results {
		if r.GetDone() {
			n++
		}
	}
	return n
}

func TestAwait_endsWithTheFirstOrTheLastTask(t *testing.T) {
	matchingtest.InEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions}, func(f *matchingtest.Fixture) {
			f.Add("q", tasks...)
			first, all := f.AwaitLater(&v1.AwaitTasksRequest{}, tasks...), f.AwaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)
			for i := range tasks {
				time.Sleep(2 * time.Second)
				l := f.Poll("q", 1, 0, time.Hour)[0]
				if f.CompleteWith(l, l.GetId()); i == 5 {
					f.UnloadAll("q", partitions)
				}
			}
			results, took := first()
			require.Equal(f, []any{1, 2 * time.Second}, []any{doneOf(results), took})
			results, took = all()
			require.Equal(f, 24*time.Second, took)
			for i, r := range results {
				require.Equal(f, tasks[i].GetId(), string(r.GetTask().GetResult().GetPayload()))
			}
		})
	})
}

func TestAwait_endsWithEveryOutcome(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(*matchingtest.Fixture, *v1.TaskSpec)
		want v1.TaskState
		took time.Duration
	}{
		"nothing":   {func(*matchingtest.Fixture, *v1.TaskSpec) {}, v1.TaskState_TASK_STATE_READY, time.Minute},
		"dead":      {func(f *matchingtest.Fixture, _ *v1.TaskSpec) { f.Bury(f.Next()) }, v1.TaskState_TASK_STATE_DEAD, time.Second},
		"cancelled": {(*matchingtest.Fixture).Cancel, v1.TaskState_TASK_STATE_CANCELLED, time.Second},
		"superseded": {func(f *matchingtest.Fixture, _ *v1.TaskSpec) {
			l := f.Next()
			f.Add("q", matchingtest.UniqueSpec("newer", v1.Unique_MODE_RUN_AGAIN))
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
			time.Sleep(time.Second)
			f.Complete("q", f.Only("newer"))
		}, v1.TaskState_TASK_STATE_COMPLETED, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
				task, merged := matchingtest.UniqueSpec("", v1.Unique_MODE_RUN_AGAIN), matchingtest.UniqueSpec("", v1.Unique_MODE_KEEP_FIRST)
				f.Add("q", task, merged)
				answer := f.AwaitLater(&v1.AwaitTasksRequest{}, merged)
				time.Sleep(time.Second)
				c.end(f, task)
				results, took := answer()
				require.Equal(f, []any{c.want, c.took, name != "nothing"}, []any{results[0].GetTask().GetState(), took, results[0].GetDone()})

				results, took = f.AwaitLater(&v1.AwaitTasksRequest{All: true}, task, matchingtest.Spec("unknown"))()
				require.Equal(f, []any{reason.TaskNotFound, time.Duration(0)}, []any{results[1].GetError().GetReason(), took})
			})
		})
	}
}

func TestAwait_hasTheSameDeathWhateverBecomesOfTheLetter(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq"}, func(f *matchingtest.Fixture) {
		task, parts := matchingtest.Spec(""), &v1.TaskError{Type: "Declined", Message: "no funds", Stack: "at pay", Details: &v1.Value{Payload: []byte("card 7")}}
		f.Add("q", task)
		early := f.AwaitLater(&v1.AwaitTasksRequest{}, task)
		time.Sleep(time.Second)
		f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), NotRetryable: true, Error: "Declined: no funds\nat pay", ErrorParts: parts})
		first, _ := early()
		want := first[0].GetTask()
		require.EqualExportedValues(f, parts, want.GetErrorParts())
		same := func() {
			results, _ := f.AwaitLater(&v1.AwaitTasksRequest{}, task)()
			require.True(f, results[0].GetDone())
			require.EqualExportedValues(f, want.GetDeath(), results[0].GetTask().GetDeath())
			require.Nil(f, f.Get("q", task.GetId()).GetDeath(), "it is no dead letter itself")
			for _, got := range []*v1.Task{results[0].GetTask(), f.Get("q", task.GetId())} {
				require.Equal(f, v1.TaskState_TASK_STATE_MOVED, got.GetState())
				require.EqualExportedValues(f, parts, got.GetErrorParts())
				require.Equal(f, []string{"dlq", "dlq"}, []string{want.DeadLetterQueue, got.DeadLetterQueue})
				require.Equal(f, []any{"k", want.LastError, want.ErrorHeadline, want.Attempt}, []any{got.Kind, got.LastError, got.ErrorHeadline, got.Attempt})
			}
		}
		time.Sleep(time.Minute)
		same()
		f.Complete("dlq", f.Poll("dlq", 1, time.Minute, time.Minute)...)
		f.SetPartitionCount("q", 1)
		time.Sleep(8 * time.Minute)
		same()
	})
}

func TestAwait_leavesResultsThatDoNotFitForTheNextCall(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
		tasks := []*v1.TaskSpec{matchingtest.Spec(""), matchingtest.Spec(""), matchingtest.Spec(""), matchingtest.Spec("")}
		f.Add("q", tasks...)
		for range tasks {
			f.CompleteWith(f.Next(), strings.Repeat("x", 1<<20))
		}
		results, took := f.AwaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)()
		require.Equal(f, []any{2, time.Duration(0)}, []any{doneOf(results), took})
		for _, r := range results {
			require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, r.GetTask().GetState())
			require.Equal(f, r.GetDone(), r.GetTask().GetResult() != nil)
		}
	})
}

func reportOn(f *matchingtest.Fixture, l *v1.LeasedTask, r *v1.ReportProgressRequest_Report) string {
	f.Helper()
	r.LeaseToken = l.GetLeaseToken()
	resp, err := f.ReportProgress(f.Ctx, &v1.ReportProgressRequest{Namespace: "default", Queue: "q", Reports: []*v1.ReportProgressRequest_Report{r}})
	require.NoError(f, err)
	return resp.GetResults()[0].GetError().GetReason()
}

func TestProgress_isShownWithoutAWrite(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		task := matchingtest.Spec("")
		f.Add("q", task)
		l, answer := f.Next(), f.AwaitLater(&v1.AwaitTasksRequest{WithProgress: true}, task)
		time.Sleep(time.Second)
		before, _, _ := f.StoredMeta(f.Ctx, routing.Root("default", "q"))
		reportOn(f, l, &v1.ReportProgressRequest_Report{Progress: &v1.Progress{Fraction: proto.Float64(0.5), Text: "half"}})
		after, _, _ := f.StoredMeta(f.Ctx, routing.Root("default", "q"))
		require.Equal(f, before.Batch, after.Batch)
		results, took := answer()
		seen := results[0].GetTask().GetProgress()
		require.Equal(f, []any{0.5, "half", time.Second}, []any{seen.GetFraction(), seen.GetText(), took})
		require.Equal(f, "half", f.Get("q", task.GetId()).GetProgress().GetText())

		_, took = f.AwaitLater(&v1.AwaitTasksRequest{WithProgress: true, Tasks: []*v1.AwaitTasksRequest_Item{{Id: task.GetId(), ProgressAfter: seen.GetUpdatedAt()}}})()
		require.Equal(f, time.Minute, took)
	})
}

func TestCheckpoint_reachesLaterAttemptsAndEndsWithItsTask(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		task := matchingtest.Spec("")
		f.Add("q", task)
		save := func(l *v1.LeasedTask, text string) string {
			return reportOn(f, l, &v1.ReportProgressRequest_Report{Checkpoint: &v1.Value{Payload: []byte(text)}})
		}
		first := f.Next()
		require.Empty(f, save(first, "a longer one")+save(first, "page 2"))
		f.Bury(first)
		require.Equal(f, reason.TaskDead, save(first, "too late"))
		require.Empty(f, f.Repair("q", false).GetFindings())
		f.UnloadAll("q", 1)
		f.RedriveTasks(task)
		second := f.Next()
		require.Equal(f, "page 2", string(second.GetCheckpoint().GetPayload()))
		f.Complete("q", second)
		f.RequireNothingKept()
	})
}

func TestWatchLeases_endsWithACancellationAndKeepsTheSlot(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4, Concurrency: proto.Int32(8)}, func(f *matchingtest.Fixture) {
		f.AddSome("q", 9)
		req := &v1.WatchLeasesRequest{Namespace: "default", Queue: "q", Wait: durationpb.New(time.Minute)}
		var last *v1.LeasedTask
		for range 8 {
			last = f.Next()
			req.LeaseTokens = append(req.LeaseTokens, last.GetLeaseToken())
		}
		began := time.Now()
		time.AfterFunc(time.Second, func() { f.Cancel(&v1.TaskSpec{Id: last.GetId()}) })
		resp, err := f.WatchLeases(f.Ctx, req)
		require.NoError(f, err)
		require.Equal(f, time.Second, time.Since(began).Round(time.Second))
		for i, r := range resp.GetResults() {
			require.Equal(f, map[int]string{7: reason.TaskCancelled}[i], r.GetError().GetReason())
		}
		f.RequireNothingStarts()
	})
}

func TestTimeout_endsAnAttemptHoweverItIsExtended(t *testing.T) {
	for _, reload := range []bool{false, true} {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Hour), MaxAttempts: 1}, func(f *matchingtest.Fixture) {
			task := matchingtest.Spec("")
			task.Timeout = durationpb.New(20 * time.Second)
			f.Add("q", task)
			l, end := f.Next(), time.Now().Add(20*time.Second)
			require.Equal(f, 20*time.Second, l.GetTimeout().AsDuration())
			require.WithinDuration(f, end, l.GetLeaseDeadline().AsTime(), time.Second)
			if time.Sleep(15 * time.Second); reload {
				f.UnloadAll("q", 1)
			}
			resp, err := f.ExtendLeases(f.Ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: l.GetLeaseToken()}}})
			require.NoError(f, err)
			require.WithinDuration(f, end, resp.GetResults()[0].GetLeaseDeadline().AsTime(), time.Second)
			time.Sleep(7 * time.Second)
			dead := f.Get("q", task.GetId())
			require.Equal(f, v1.TaskState_TASK_STATE_DEAD, dead.GetState())
			require.Equal(f, "Timeout: the attempt did not end within its timeout of 20s", dead.GetLastError())
			require.Len(f, f.Matches(&v1.TaskFilter{ErrorContains: "Timeout: the"}), 1)
		})
	}
}

func TestResult_outlastsFewerPartitions(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		tasks := f.AddSpecs(12, func(int, *v1.TaskSpec) {})
		for range tasks {
			f.CompleteWith(f.Next(), "kept")
		}
		f.SetPartitionCount("q", 1)
		time.Sleep(12 * time.Minute)
		results, _ := f.AwaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)()
		for _, r := range results {
			require.Equal(f, "kept", string(r.GetTask().GetResult().GetPayload()))
		}
	})
}

func TestDeadLetter_keepsItsOwnOptionsBesideItsCause(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.CreateWith("letters", &v1.QueueConfig{Partitions: 1})
		f.Update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		parent, dependent := matchingtest.Spec(""), matchingtest.Spec("")
		dependent.After, dependent.Timeout = []*v1.TaskRef{{Id: parent.GetId()}}, durationpb.New(time.Hour)
		f.Add("q", parent, dependent)
		f.Cancel(parent)
		require.Equal(f, time.Hour, f.Poll("letters", 1, time.Minute, time.Minute)[0].GetTimeout().AsDuration())
		require.Equal(f, parent.GetId(), f.Get("letters", dependent.GetId()).GetDeath().GetDependency().GetId())
	})
}

func TestTimeout_isNotUndoneByALateCompletion(t *testing.T) {
	for attempts, want := range map[int32]string{1: reason.TaskDead, 2: reason.LeaseLost} {
		for _, lease := range []time.Duration{5 * time.Second, time.Hour} {
			matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Minute), MaxAttempts: attempts}, func(f *matchingtest.Fixture) {
				f.Add("q", matchingtest.Spec(""), matchingtest.Spec(""))
				leased := f.Poll("q", 2, time.Minute, lease)
				time.Sleep(10 * time.Second)
				f.UnloadAll("q", 1)
				f.CompleteWith(leased[0], "within the timeout")
				time.Sleep(5 * time.Minute)
				resp, err := f.CompleteTasks(f.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", AcceptExpired: true, LeaseTokens: [][]byte{leased[1].GetLeaseToken()}})
				require.NoError(f, err)
				require.Equal(f, want, resp.GetResults()[0].GetError().GetReason())
				require.Contains(f, resp.GetResults()[0].GetError().GetMessage(), "timeout of 1m0s")
			})
		}
	}
}

func TestWatchLeases_takesTheDeletionOfTheQueueForACancellation(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec(""))
		req := &v1.WatchLeasesRequest{Namespace: "default", Queue: "q", Wait: durationpb.New(time.Minute), LeaseTokens: [][]byte{f.Next().GetLeaseToken()}}
		deleted := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
			deleted <- err
		})
		for range 2 { // during the deletion, and after it
			resp, err := f.WatchLeases(f.Ctx, req)
			require.NoError(f, err)
			require.Equal(f, reason.TaskCancelled, resp.GetResults()[0].GetError().GetReason())
		}
		require.NoError(f, <-deleted)
		f.CreateWith("q", nil) // withEnds checks it.
	})
}

func TestAwait_knowsThatAnAddWasMergedIntoALongCompletedTask(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *matchingtest.Fixture) {
		daily := func() *v1.TaskSpec {
			s := matchingtest.Spec("")
			s.Unique = &v1.Unique{Value: "report", Window: durationpb.New(24 * time.Hour)}
			return s
		}
		first := daily()
		f.Add("q", first)
		f.CompleteWith(f.Next(), "done")
		for _, pause := range []time.Duration{3 * time.Hour, 9 * time.Minute} {
			time.Sleep(pause)
			merged := daily()
			require.Equal(f, first.GetId(), f.Add("q", merged)[0].GetId())
			time.Sleep(3 * time.Minute)
			f.UnloadAll("q", 2)
			results, _ := f.AwaitLater(&v1.AwaitTasksRequest{All: true}, first, merged)()
			require.Equal(f, 2, doneOf(results), results)
			for _, task := range []*v1.Task{results[0].GetTask(), results[1].GetTask(), f.Get("q", first.GetId())} {
				require.Equal(f, []any{first.GetId(), v1.TaskState_TASK_STATE_COMPLETED, v1.ResultState_RESULT_STATE_EXPIRED},
					[]any{task.GetId(), task.GetState(), task.GetResultState()})
			}
		}
		dependent := matchingtest.Spec("")
		dependent.After = []*v1.TaskRef{{Id: first.GetId()}}
		require.Nil(f, f.Add("q", dependent)[0].GetError())
		f.Complete("q", f.Next())
		_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: first.GetId()})
		require.Equal(f, reason.TaskAlreadyCompleted, reason.Of(err))
		require.Empty(f, f.Repair("q", false).GetFindings())
		for range 15 {
			f.Poll("q", 1, time.Minute, time.Minute) // Only a partition in memory forgets IDs.
		}
		requireForgotten(f, first)

		f.Add("q", daily())
		require.False(f, f.Add("q", first)[0].GetAlreadyAdded(), "the ID is known, but swallows no add")
	})
}

func TestResult_staysForADeadDependentButNotForADeadLetter(t *testing.T) {
	for letters, want := range map[string]v1.ResultState{"": v1.ResultState_RESULT_STATE_KEPT, "dlq": v1.ResultState_RESULT_STATE_EXPIRED} {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1, KeepResult: durationpb.New(time.Minute), DeadLetterQueue: letters}, func(f *matchingtest.Fixture) {
			parent, dependent := matchingtest.Spec(""), matchingtest.Spec("")
			dependent.After = []*v1.TaskRef{{Id: parent.GetId()}}
			f.Add("q", parent, dependent)
			f.CompleteWith(f.Next(), "sum")
			f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Next().GetLeaseToken(), NotRetryable: true})
			time.Sleep(5 * time.Minute)
			require.Equal(f, want, f.Get("q", parent.GetId()).GetResultState())
			if letters != "" {
				require.Empty(f, f.Poll(letters, 1, time.Minute, time.Minute)[0].GetAfter())
			}
		})
	}
}

func TestListTasks_matchesJSONAsStoredAndAsDecoded(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		f.Add("q", matchingtest.Spec(`{"c":"AT\u0026T","n":["J\u00fcrgen \ud83d\ude00","\"a\/b\\"],"p":"\\u0041x"}`), matchingtest.Spec(`no JSON: "AT\u0026T`))
		for text, want := range map[string]int{`"c":"at&t"`: 1, "JÜRGEN 😀": 1, `"a/b\`: 1, `AT\u0026T`: 2, "Ax": 0} {
			require.Len(f, f.Matches(&v1.TaskFilter{PayloadContains: text}), want, text)
		}
	})
}

func TestAwait_findsTasksWithoutTheirKeysAmongUnknownOnes(t *testing.T) {
	matchingtest.InEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: partitions}, func(f *matchingtest.Fixture) {
			f.Add("q", tasks[:6]...)
			var bare []*v1.TaskSpec
			for _, task := range tasks {
				bare = append(bare, &v1.TaskSpec{Id: task.GetId()})
			}
			results, _ := f.AwaitLater(&v1.AwaitTasksRequest{}, bare...)()
			require.Len(f, results, len(tasks))
			for i, r := range results {
				require.Equal(f, []bool{i < 6, i >= 6}, []bool{r.GetTask().GetId() == tasks[i].GetId(), r.GetError().GetReason() == reason.TaskNotFound}, "task %d", i)
			}
		})
	})
}
