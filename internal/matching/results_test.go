package matching

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func (f *fixture) completeWith(l *v1.LeasedTask, result string) {
	f.Helper()
	resp, err := f.CompleteTasks(f.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", AcceptExpired: true,
		LeaseTokens: [][]byte{l.GetLeaseToken()}, Results: []*v1.Value{{Payload: []byte(result)}}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

// next leases one task of "q".
func (f *fixture) next() *v1.LeasedTask {
	f.Helper()
	tasks := f.poll("q", 1, time.Minute, time.Hour)
	require.Len(f, tasks, 1)
	return tasks[0]
}

func (f *fixture) requireForgotten(s *v1.TaskSpec) {
	f.Helper()
	_, err := f.GetTask(f.ctx, &v1.GetTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.Equal(f, reason.TaskNotFound, reason.Of(err))
}

// requireNothingKept fails if the root of "q" has a row of a completed task or a checkpoint, or counts bytes.
func (f *fixture) requireNothingKept() {
	f.Helper()
	root := routing.Root("default", "q")
	_, err := views.Stored(f.ctx, f.Queues, root, func(v *storage.View, uid uint64) (any, error) {
		m, err := views.Meta(v, root)
		if err == nil && (m.Bytes != 0 || m.Kept != rows.KeptCounts{}) {
			err = fmt.Errorf("%d bytes and %+v are counted", m.Bytes, m.Kept)
		}
		for _, space := range []storage.Space{rows.SpaceKept, rows.SpaceKeptBodies, rows.SpaceResults, rows.SpaceKeptDue, rows.SpaceReaders, rows.SpaceCheckpoints, rows.SpaceJournals, rows.SpaceAttempts} {
			require.NoError(f, v.Scan(space, rows.UIDEnd(uid-1), rows.UIDEnd(uid), false, func(_, _ []byte) bool {
				err = fmt.Errorf("space %#x has a row", space)
				return false
			}))
		}
		return nil, err
	})
	require.NoError(f, err)
}

func TestOutcome_countsFromTheEndAndSwallowsNoAdd(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		completed, cancelled, again := spec("1"), spec("2"), spec("3")
		f.add("q", completed, again, cancelled)
		first, second := f.next(), f.next()
		time.Sleep(11 * time.Minute)
		f.complete("q", first)
		f.completeWith(second, "old")
		f.cancelTask(cancelled)

		require.False(f, f.add("q", again)[0].GetAlreadyAdded())
		require.Equal(f, v1.TaskState_TASK_STATE_READY, f.state(again))
		f.complete("q", f.next())
		require.Nil(f, f.get("q", again.GetId()).GetResult(), "the result of the earlier task with this ID")

		time.Sleep(9 * time.Minute)
		require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, f.state(completed))
		require.Equal(f, v1.TaskState_TASK_STATE_CANCELLED, f.state(cancelled))
		dependent := spec("4")
		dependent.After = []*v1.TaskRef{{Id: completed.GetId()}}
		require.Nil(f, f.add("q", dependent)[0].GetError())
		time.Sleep(3 * time.Minute)
		f.requireForgotten(completed)
	})
}

func TestResult_staysForItsTimeAndForItsDependents(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, KeepResult: durationpb.New(10 * time.Second)}, func(f *fixture) {
		plain, longer, early, late := spec(""), spec(""), spec(""), spec("")
		longer.KeepResult = durationpb.New(11 * time.Minute)
		f.add("q", plain, longer, early, late)
		f.createWith("other", &v1.QueueConfig{Partitions: 1})
		dependent := func(of *v1.TaskSpec) *v1.TaskSpec {
			s := spec("")
			s.After = []*v1.TaskRef{{Id: of.GetId(), Queue: "q"}}
			require.Nil(f, f.add("other", s)[0].GetError())
			return s
		}
		dependent(early)
		for range 4 {
			l := f.next()
			f.completeWith(l, l.GetId())
		}
		dependent(late)
		kept := func() (states []v1.ResultState) {
			for _, s := range []*v1.TaskSpec{plain, longer, early, late} {
				task := f.get("q", s.GetId())
				if states = append(states, task.GetResultState()); task.GetResult() != nil {
					require.Equal(f, s.GetId(), string(task.GetResult().GetPayload()))
				}
			}
			return states
		}
		const yes, no = v1.ResultState_RESULT_STATE_KEPT, v1.ResultState_RESULT_STATE_EXPIRED
		time.Sleep(9 * time.Second)
		require.Equal(f, []v1.ResultState{yes, yes, yes, yes}, kept())
		f.unloadAll("q", 1)
		time.Sleep(2 * time.Minute)
		require.Equal(f, []v1.ResultState{no, yes, yes, yes}, kept())
		require.Empty(f, f.repair("q", false).GetFindings())

		readers := f.poll("other", 2, 0, time.Hour)
		require.ElementsMatch(f, []string{early.GetId(), late.GetId()}, []string{readers[0].GetAfter()[0].GetId(), readers[1].GetAfter()[0].GetId()})
		f.complete("other", readers...)
		time.Sleep(time.Minute)
		require.Equal(f, []v1.ResultState{no, yes, no, no}, kept())
		time.Sleep(9 * time.Minute)
		f.requireNothingKept()
		f.requireForgotten(plain)
		f.requireForgotten(longer)
	})
}

func TestKeepCompleted_keepsWholeTasksWithinTheirAgeAndSize(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Minute), KeepResult: durationpb.New(time.Minute)}, func(f *fixture) {
		retried, late, not := spec("mail to Ann@example.com"), spec("mail to bob"), spec("mail to ann, secret")
		not.KeepCompleted = durationpb.New(0)
		f.add("q", retried)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.next().GetLeaseToken(), Error: "refused", RetryDelay: durationpb.New(0)})
		f.completeWith(f.next(), "sent")
		f.add("q", late)
		l := f.poll("q", 1, 0, time.Second)[0]
		time.Sleep(2 * time.Second)
		f.completeWith(l, "sent late")
		f.add("q", not)
		f.complete("q", f.next())
		require.Empty(f, f.repair("q", false).GetFindings())

		outcomes := func(s *v1.TaskSpec) (all []v1.Attempt_Outcome) {
			task := f.get("q", s.GetId())
			require.Equal(f, s.GetPayload(), task.GetPayload())
			for _, a := range task.GetAttempts() {
				all = append(all, a.GetOutcome())
			}
			return all
		}
		require.Equal(f, []v1.Attempt_Outcome{v1.Attempt_OUTCOME_FAILED, v1.Attempt_OUTCOME_COMPLETED}, outcomes(retried))
		require.Equal(f, []v1.Attempt_Outcome{v1.Attempt_OUTCOME_COMPLETED}, outcomes(late))
		require.Equal(f, "sent late", string(f.get("q", late.GetId()).GetResult().GetPayload()))
		list := func(text string) (payloads []string) {
			tasks, _, _ := f.listAll(&v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 1, IncludePayloads: true,
				Filter: &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_COMPLETED}, PayloadContains: text}})
			for _, task := range tasks {
				payloads = append(payloads, string(task.GetPayload()))
			}
			return payloads
		}
		require.Equal(f, []string{"", "mail to Ann@example.com", "mail to bob"}, list(""))
		require.Equal(f, []string{"mail to Ann@example.com"}, list("ANN"))

		f.update("q", &v1.QueueConfig{KeepCompletedBytes: 60}, "keep_completed_bytes")
		time.Sleep(time.Second)
		require.Equal(f, []string{"mail to bob"}, list("mail"))
		require.Equal(f, "sent", string(f.get("q", retried.GetId()).GetResult().GetPayload()))
		time.Sleep(11 * time.Minute)
		f.requireNothingKept()
	})
}

func TestKept_isCountedWhateverIsLoaded(t *testing.T) {
	withGauges(t, Options{}, func(t *testing.T, f *gaugeRig) {
		f.makeQueue("q", 2)
		kept := func() *v1.KeptCounts {
			d, err := f.DescribeQueue(f.ctx, &v1.DescribeQueueRequest{Namespace: "default", Queue: "q"})
			require.NoError(t, err)
			return d.GetKept()
		}
		f.add("q", spec("nothing stays"))
		f.complete("q", f.next())
		require.Nil(t, kept())
		f.add("q", spec("only its result stays"))
		f.completeWith(f.next(), "result")
		require.EqualExportedValues(t, &v1.KeptCounts{Tasks: 1}, kept())

		for n := range int32(2) {
			whole := spec(strings.Repeat("x", 1000))
			whole.KeepCompleted = durationpb.New(time.Hour)
			f.addTo("q", n, whole)
			f.complete("q", f.next())
		}
		want := kept()
		require.EqualValues(t, 3, want.GetTasks())
		require.InDelta(t, 2100, want.GetCompletedBytes(), 100)
		f.unloadAll("q", 2)
		require.EqualExportedValues(t, want, kept())
		shown := f.gauges()
		require.Subset(t, shown, map[string]float64{"kept_tasks q": 3, "kept_completed_bytes q": float64(want.GetCompletedBytes())})
		require.NotContains(t, shown, "backlog_age_seconds q")
	})
}

// awaitLater starts a wait, and returns a function that waits for its answer and for the time that it took.
func (f *fixture) awaitLater(req *v1.AwaitTasksRequest, tasks ...*v1.TaskSpec) func() ([]*v1.AwaitTasksResponse_Result, time.Duration) {
	req.Namespace, req.Queue, req.Wait = "default", "q", durationpb.New(time.Minute)
	for _, s := range tasks {
		req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: s.GetId()})
	}
	var resp *v1.AwaitTasksResponse
	var err error
	began, ended := time.Now(), make(chan time.Time, 1)
	go func() { resp, err = f.AwaitTasks(f.ctx, req); ended <- time.Now() }()
	return func() ([]*v1.AwaitTasksResponse_Result, time.Duration) {
		at := <-ended
		require.NoError(f, err)
		return resp.GetResults(), at.Sub(began).Round(time.Second)
	}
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
	inEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		withEnds(t, &v1.QueueConfig{Partitions: partitions}, func(f *fixture) {
			f.add("q", tasks...)
			first, all := f.awaitLater(&v1.AwaitTasksRequest{}, tasks...), f.awaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)
			for i := range tasks {
				time.Sleep(2 * time.Second)
				l := f.poll("q", 1, 0, time.Hour)[0]
				if f.completeWith(l, l.GetId()); i == 5 {
					f.unloadAll("q", partitions)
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
		end  func(*fixture, *v1.TaskSpec)
		want v1.TaskState
		took time.Duration
	}{
		"nothing":   {func(*fixture, *v1.TaskSpec) {}, v1.TaskState_TASK_STATE_READY, time.Minute},
		"dead":      {func(f *fixture, _ *v1.TaskSpec) { f.bury(f.next()) }, v1.TaskState_TASK_STATE_DEAD, time.Second},
		"cancelled": {(*fixture).cancelTask, v1.TaskState_TASK_STATE_CANCELLED, time.Second},
		"superseded": {func(f *fixture, _ *v1.TaskSpec) {
			l := f.next()
			f.add("q", uniqueSpec("newer", v1.Unique_MODE_RUN_AGAIN))
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken()})
			time.Sleep(time.Second)
			f.complete("q", f.only("newer"))
		}, v1.TaskState_TASK_STATE_COMPLETED, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
				task, merged := uniqueSpec("", v1.Unique_MODE_RUN_AGAIN), uniqueSpec("", v1.Unique_MODE_KEEP_FIRST)
				f.add("q", task, merged)
				answer := f.awaitLater(&v1.AwaitTasksRequest{}, merged)
				time.Sleep(time.Second)
				c.end(f, task)
				results, took := answer()
				require.Equal(f, []any{c.want, c.took, name != "nothing"}, []any{results[0].GetTask().GetState(), took, results[0].GetDone()})

				results, took = f.awaitLater(&v1.AwaitTasksRequest{All: true}, task, spec("unknown"))()
				require.Equal(f, []any{reason.TaskNotFound, time.Duration(0)}, []any{results[1].GetError().GetReason(), took})
			})
		})
	}
}

func TestAwait_hasTheSameDeathWhateverBecomesOfTheLetter(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 2, DeadLetterQueue: "dlq"}, func(f *fixture) {
		task, parts := spec(""), &v1.TaskError{Type: "Declined", Message: "no funds", Stack: "at pay", Details: &v1.Value{Payload: []byte("card 7")}}
		f.add("q", task)
		early := f.awaitLater(&v1.AwaitTasksRequest{}, task)
		time.Sleep(time.Second)
		f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.next().GetLeaseToken(), NotRetryable: true, Error: "Declined: no funds\nat pay", ErrorParts: parts})
		first, _ := early()
		want := first[0].GetTask()
		require.EqualExportedValues(f, parts, want.GetErrorParts())
		same := func() {
			results, _ := f.awaitLater(&v1.AwaitTasksRequest{}, task)()
			require.True(f, results[0].GetDone())
			require.EqualExportedValues(f, want.GetDeath(), results[0].GetTask().GetDeath())
			require.Nil(f, f.get("q", task.GetId()).GetDeath(), "it is no dead letter itself")
			for _, got := range []*v1.Task{results[0].GetTask(), f.get("q", task.GetId())} {
				require.Equal(f, v1.TaskState_TASK_STATE_MOVED, got.GetState())
				require.EqualExportedValues(f, parts, got.GetErrorParts())
				require.Equal(f, []string{"dlq", "dlq"}, []string{want.DeadLetterQueue, got.DeadLetterQueue})
				require.Equal(f, []any{"k", want.LastError, want.ErrorHeadline, want.Attempt}, []any{got.Kind, got.LastError, got.ErrorHeadline, got.Attempt})
			}
		}
		time.Sleep(time.Minute)
		same()
		f.complete("dlq", f.poll("dlq", 1, time.Minute, time.Minute)...)
		f.setPartitionCount("q", 1)
		time.Sleep(8 * time.Minute)
		same()
	})
}

func TestAwait_leavesResultsThatDoNotFitForTheNextCall(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
		tasks := []*v1.TaskSpec{spec(""), spec(""), spec(""), spec("")}
		f.add("q", tasks...)
		for range tasks {
			f.completeWith(f.next(), strings.Repeat("x", 1<<20))
		}
		results, took := f.awaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)()
		require.Equal(f, []any{2, time.Duration(0)}, []any{doneOf(results), took})
		for _, r := range results {
			require.Equal(f, v1.TaskState_TASK_STATE_COMPLETED, r.GetTask().GetState())
			require.Equal(f, r.GetDone(), r.GetTask().GetResult() != nil)
		}
	})
}

func (f *fixture) reportOn(l *v1.LeasedTask, r *v1.ReportProgressRequest_Report) string {
	f.Helper()
	r.LeaseToken = l.GetLeaseToken()
	resp, err := f.ReportProgress(f.ctx, &v1.ReportProgressRequest{Namespace: "default", Queue: "q", Reports: []*v1.ReportProgressRequest_Report{r}})
	require.NoError(f, err)
	return resp.GetResults()[0].GetError().GetReason()
}

func TestProgress_isShownWithoutAWrite(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		task := spec("")
		f.add("q", task)
		l, answer := f.next(), f.awaitLater(&v1.AwaitTasksRequest{WithProgress: true}, task)
		time.Sleep(time.Second)
		before, _, _ := f.StoredMeta(f.ctx, routing.Root("default", "q"))
		f.reportOn(l, &v1.ReportProgressRequest_Report{Progress: &v1.Progress{Fraction: proto.Float64(0.5), Text: "half"}})
		after, _, _ := f.StoredMeta(f.ctx, routing.Root("default", "q"))
		require.Equal(f, before.Batch, after.Batch)
		results, took := answer()
		seen := results[0].GetTask().GetProgress()
		require.Equal(f, []any{0.5, "half", time.Second}, []any{seen.GetFraction(), seen.GetText(), took})
		require.Equal(f, "half", f.get("q", task.GetId()).GetProgress().GetText())

		_, took = f.awaitLater(&v1.AwaitTasksRequest{WithProgress: true, Tasks: []*v1.AwaitTasksRequest_Item{{Id: task.GetId(), ProgressAfter: seen.GetUpdatedAt()}}})()
		require.Equal(f, time.Minute, took)
	})
}

func TestCheckpoint_reachesLaterAttemptsAndEndsWithItsTask(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		task := spec("")
		f.add("q", task)
		save := func(l *v1.LeasedTask, text string) string {
			return f.reportOn(l, &v1.ReportProgressRequest_Report{Checkpoint: &v1.Value{Payload: []byte(text)}})
		}
		first := f.next()
		require.Empty(f, save(first, "a longer one")+save(first, "page 2"))
		f.bury(first)
		require.Equal(f, reason.TaskDead, save(first, "too late"))
		require.Empty(f, f.repair("q", false).GetFindings())
		f.unloadAll("q", 1)
		f.redriveTasks(task)
		second := f.next()
		require.Equal(f, "page 2", string(second.GetCheckpoint().GetPayload()))
		f.complete("q", second)
		f.requireNothingKept()
	})
}

func TestWatchLeases_endsWithACancellationAndKeepsTheSlot(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4, Concurrency: proto.Int32(8)}, func(f *fixture) {
		f.addSome("q", 9)
		req := &v1.WatchLeasesRequest{Namespace: "default", Queue: "q", Wait: durationpb.New(time.Minute)}
		var last *v1.LeasedTask
		for range 8 {
			last = f.next()
			req.LeaseTokens = append(req.LeaseTokens, last.GetLeaseToken())
		}
		began := time.Now()
		time.AfterFunc(time.Second, func() { f.cancelTask(&v1.TaskSpec{Id: last.GetId()}) })
		resp, err := f.WatchLeases(f.ctx, req)
		require.NoError(f, err)
		require.Equal(f, time.Second, time.Since(began).Round(time.Second))
		for i, r := range resp.GetResults() {
			require.Equal(f, map[int]string{7: reason.TaskCancelled}[i], r.GetError().GetReason())
		}
		f.requireNothingStarts()
	})
}

func TestTimeout_endsAnAttemptHoweverItIsExtended(t *testing.T) {
	for _, reload := range []bool{false, true} {
		withEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Hour), MaxAttempts: 1}, func(f *fixture) {
			task := spec("")
			task.Timeout = durationpb.New(20 * time.Second)
			f.add("q", task)
			l, end := f.next(), time.Now().Add(20*time.Second)
			require.Equal(f, 20*time.Second, l.GetTimeout().AsDuration())
			require.WithinDuration(f, end, l.GetLeaseDeadline().AsTime(), time.Second)
			if time.Sleep(15 * time.Second); reload {
				f.unloadAll("q", 1)
			}
			resp, err := f.ExtendLeases(f.ctx, &v1.ExtendLeasesRequest{Namespace: "default", Queue: "q", Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: l.GetLeaseToken()}}})
			require.NoError(f, err)
			require.WithinDuration(f, end, resp.GetResults()[0].GetLeaseDeadline().AsTime(), time.Second)
			time.Sleep(7 * time.Second)
			dead := f.get("q", task.GetId())
			require.Equal(f, v1.TaskState_TASK_STATE_DEAD, dead.GetState())
			require.Equal(f, "Timeout: the attempt did not end within its timeout of 20s", dead.GetLastError())
			require.Len(f, f.matches(&v1.TaskFilter{ErrorContains: "Timeout: the"}), 1)
		})
	}
}

func TestResult_outlastsFewerPartitions(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		tasks := f.addSpecs(12, func(int, *v1.TaskSpec) {})
		for range tasks {
			f.completeWith(f.next(), "kept")
		}
		f.setPartitionCount("q", 1)
		time.Sleep(12 * time.Minute)
		results, _ := f.awaitLater(&v1.AwaitTasksRequest{All: true}, tasks...)()
		for _, r := range results {
			require.Equal(f, "kept", string(r.GetTask().GetResult().GetPayload()))
		}
	})
}

func TestDeadLetter_keepsItsOwnOptionsBesideItsCause(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.createWith("letters", &v1.QueueConfig{Partitions: 1})
		f.update("q", &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
		parent, dependent := spec(""), spec("")
		dependent.After, dependent.Timeout = []*v1.TaskRef{{Id: parent.GetId()}}, durationpb.New(time.Hour)
		f.add("q", parent, dependent)
		f.cancelTask(parent)
		require.Equal(f, time.Hour, f.poll("letters", 1, time.Minute, time.Minute)[0].GetTimeout().AsDuration())
		require.Equal(f, parent.GetId(), f.get("letters", dependent.GetId()).GetDeath().GetDependency().GetId())
	})
}

func TestTimeout_isNotUndoneByALateCompletion(t *testing.T) {
	for attempts, want := range map[int32]string{1: reason.TaskDead, 2: reason.LeaseLost} {
		for _, lease := range []time.Duration{5 * time.Second, time.Hour} {
			withEnds(t, &v1.QueueConfig{Partitions: 1, Timeout: durationpb.New(time.Minute), MaxAttempts: attempts}, func(f *fixture) {
				f.add("q", spec(""), spec(""))
				leased := f.poll("q", 2, time.Minute, lease)
				time.Sleep(10 * time.Second)
				f.unloadAll("q", 1)
				f.completeWith(leased[0], "within the timeout")
				time.Sleep(5 * time.Minute)
				resp, err := f.CompleteTasks(f.ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", AcceptExpired: true, LeaseTokens: [][]byte{leased[1].GetLeaseToken()}})
				require.NoError(f, err)
				require.Equal(f, want, resp.GetResults()[0].GetError().GetReason())
				require.Contains(f, resp.GetResults()[0].GetError().GetMessage(), "timeout of 1m0s")
			})
		}
	}
}

func TestWatchLeases_takesTheDeletionOfTheQueueForACancellation(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 4}, func(f *fixture) {
		f.add("q", spec(""))
		req := &v1.WatchLeasesRequest{Namespace: "default", Queue: "q", Wait: durationpb.New(time.Minute), LeaseTokens: [][]byte{f.next().GetLeaseToken()}}
		deleted := make(chan error, 1)
		time.AfterFunc(time.Second, func() {
			_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
			deleted <- err
		})
		for range 2 { // during the deletion, and after it
			resp, err := f.WatchLeases(f.ctx, req)
			require.NoError(f, err)
			require.Equal(f, reason.TaskCancelled, resp.GetResults()[0].GetError().GetReason())
		}
		require.NoError(f, <-deleted)
		f.createWith("q", nil) // withEnds checks it.
	})
}

func TestAwait_knowsThatAnAddWasMergedIntoALongCompletedTask(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 2}, func(f *fixture) {
		daily := func() *v1.TaskSpec {
			s := spec("")
			s.Unique = &v1.Unique{Value: "report", Window: durationpb.New(24 * time.Hour)}
			return s
		}
		first := daily()
		f.add("q", first)
		f.completeWith(f.next(), "done")
		for _, pause := range []time.Duration{3 * time.Hour, 9 * time.Minute} {
			time.Sleep(pause)
			merged := daily()
			require.Equal(f, first.GetId(), f.add("q", merged)[0].GetId())
			time.Sleep(3 * time.Minute)
			f.unloadAll("q", 2)
			results, _ := f.awaitLater(&v1.AwaitTasksRequest{All: true}, first, merged)()
			require.Equal(f, 2, doneOf(results), results)
			for _, task := range []*v1.Task{results[0].GetTask(), results[1].GetTask(), f.get("q", first.GetId())} {
				require.Equal(f, []any{first.GetId(), v1.TaskState_TASK_STATE_COMPLETED, v1.ResultState_RESULT_STATE_EXPIRED},
					[]any{task.GetId(), task.GetState(), task.GetResultState()})
			}
		}
		dependent := spec("")
		dependent.After = []*v1.TaskRef{{Id: first.GetId()}}
		require.Nil(f, f.add("q", dependent)[0].GetError())
		f.complete("q", f.next())
		_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: first.GetId()})
		require.Equal(f, reason.TaskAlreadyCompleted, reason.Of(err))
		require.Empty(f, f.repair("q", false).GetFindings())
		for range 15 {
			f.poll("q", 1, time.Minute, time.Minute) // Only a partition in memory forgets IDs.
		}
		f.requireForgotten(first)

		f.add("q", daily())
		require.False(f, f.add("q", first)[0].GetAlreadyAdded(), "the ID is known, but swallows no add")
	})
}

func TestResult_staysForADeadDependentButNotForADeadLetter(t *testing.T) {
	for letters, want := range map[string]v1.ResultState{"": v1.ResultState_RESULT_STATE_KEPT, "dlq": v1.ResultState_RESULT_STATE_EXPIRED} {
		withEnds(t, &v1.QueueConfig{Partitions: 1, KeepResult: durationpb.New(time.Minute), DeadLetterQueue: letters}, func(f *fixture) {
			parent, dependent := spec(""), spec("")
			dependent.After = []*v1.TaskRef{{Id: parent.GetId()}}
			f.add("q", parent, dependent)
			f.completeWith(f.next(), "sum")
			f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.next().GetLeaseToken(), NotRetryable: true})
			time.Sleep(5 * time.Minute)
			require.Equal(f, want, f.get("q", parent.GetId()).GetResultState())
			if letters != "" {
				require.Empty(f, f.poll(letters, 1, time.Minute, time.Minute)[0].GetAfter())
			}
		})
	}
}

// matches lists the tasks of "q" that match a filter.
func (f *fixture) matches(filter *v1.TaskFilter) []*v1.Task {
	f.Helper()
	list, err := f.ListTasks(f.ctx, &v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 10, ScanLimit: 100, Filter: filter})
	require.NoError(f, err)
	return list.GetTasks()
}

func TestListTasks_matchesJSONAsStoredAndAsDecoded(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		f.add("q", spec(`{"c":"AT\u0026T","n":["J\u00fcrgen \ud83d\ude00","\"a\/b\\"],"p":"\\u0041x"}`), spec(`no JSON: "AT\u0026T`))
		for text, want := range map[string]int{`"c":"at&t"`: 1, "JÜRGEN 😀": 1, `"a/b\`: 1, `AT\u0026T`: 2, "Ax": 0} {
			require.Len(f, f.matches(&v1.TaskFilter{PayloadContains: text}), want, text)
		}
	})
}

func TestAwait_findsTasksWithoutTheirKeysAmongUnknownOnes(t *testing.T) {
	inEachLayout(t, func(t *testing.T, partitions int32, tasks []*v1.TaskSpec) {
		withEnds(t, &v1.QueueConfig{Partitions: partitions}, func(f *fixture) {
			f.add("q", tasks[:6]...)
			var bare []*v1.TaskSpec
			for _, task := range tasks {
				bare = append(bare, &v1.TaskSpec{Id: task.GetId()})
			}
			results, _ := f.awaitLater(&v1.AwaitTasksRequest{}, bare...)()
			require.Len(f, results, len(tasks))
			for i, r := range results {
				require.Equal(f, []bool{i < 6, i >= 6}, []bool{r.GetTask().GetId() == tasks[i].GetId(), r.GetError().GetReason() == reason.TaskNotFound}, "task %d", i)
			}
		})
	})
}
