package failurehandlers_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// withHandlers runs a test with the queues "q" and "failures", and checks that no withdrawal is left.
func withHandlers(t *testing.T, test func(f *matchingtest.Fixture)) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 3}, func(f *matchingtest.Fixture) {
		f.MakeQueue("failures", 3)
		test(f)
		time.Sleep(time.Minute)
		for n := range int32(3) {
			_, stored, err := f.StoredMeta(f.Ctx, routing.Root("default", "q").Sibling(n))
			require.NoError(f, err)
			require.False(f, stored && f.Pending("q", n).Withdrawals)
		}
	})
}

// died adds a task, lets it die, and gives its handler time to arrive.
func died(f *matchingtest.Fixture, s *v1.TaskSpec) *v1.TaskSpec {
	f.Helper()
	f.Add("q", s)
	f.Bury(f.Next())
	time.Sleep(time.Second)
	return s
}

func nextIn(f *matchingtest.Fixture, queue string) *v1.LeasedTask {
	f.Helper()
	tasks := f.Poll(queue, 1, time.Minute, time.Hour)
	require.Len(f, tasks, 1)
	return tasks[0]
}

func recordIn(f *matchingtest.Fixture, queue string, l *v1.LeasedTask, failure *v1.TaskError) {
	f.Helper()
	step := &matchingtest.StepRecord{LeaseToken: l.GetLeaseToken(), Name: "s", Type: v1.StepType_STEP_TYPE_RUN, Error: failure}
	resp, err := f.RecordSteps(f.Ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: queue, Records: []*matchingtest.StepRecord{step}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

func requireEmptyQueue(f *matchingtest.Fixture, queue string) {
	f.Helper()
	page, err := f.ListTasks(f.Ctx, &v1.ListTasksRequest{Namespace: "default", Queue: queue, PageSize: 100, ScanLimit: 1000})
	require.NoError(f, err)
	require.Empty(f, page.GetTasks())
}

func useLetters(f *matchingtest.Fixture, queue string) {
	f.MakeQueue("letters", 2)
	f.Update(queue, &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
	time.Sleep(time.Hour) // The queue forgets where its tasks have gone.
}

func advice(f *matchingtest.Fixture, id string) *v1.WaitReason_Remedy {
	return f.Explain(id, nil).GetReasons()[0].GetRemedies()[0]
}

// waysBack redrive all dead tasks of "q". They return the queue where those are then, and the count of handled failures.
var waysBack = map[string]func(f *matchingtest.Fixture, skip bool, ids ...string) (string, int64){
	"by ID": func(f *matchingtest.Fixture, skip bool, ids ...string) (string, int64) {
		return "q", f.RedriveIn("q", &v1.RedriveDeadTasksRequest{Ids: ids, SkipHandled: skip}).GetHandled()
	},
	"all": func(f *matchingtest.Fixture, skip bool, _ ...string) (string, int64) {
		return "q", f.RedriveIn("q", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: skip}).GetHandled()
	},
	"to another queue": func(f *matchingtest.Fixture, skip bool, _ ...string) (string, int64) {
		f.MakeQueue("other", 2)
		return "other", f.RedriveIn("q", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other", SkipHandled: skip}).GetHandled()
	},
	"from a dead-letter queue": func(f *matchingtest.Fixture, skip bool, _ ...string) (string, int64) {
		useLetters(f, "q")
		return "q", f.RedriveIn("letters", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "q", SkipHandled: skip}).GetHandled()
	},
	"operation": func(f *matchingtest.Fixture, skip bool, _ ...string) (string, int64) {
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{All: true, Action: v1.TaskAction_TASK_ACTION_REDRIVE, SkipHandled: &skip}))
		return "q", op.GetHandled() + convert.Skipped(op, v1.Skip_REASON_HANDLED)
	},
	"move": func(f *matchingtest.Fixture, skip bool, _ ...string) (string, int64) {
		f.MakeQueue("other", 2)
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "other", SkipHandled: &skip}))
		return "other", op.GetHandled() + convert.Skipped(op, v1.Skip_REASON_HANDLED)
	},
}

func TestRedrive_withdrawsWaitingHandlersAndCountsOrSkipsHandledFailures(t *testing.T) {
	for name, back := range waysBack {
		for _, skip := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", skip), func(t *testing.T) {
				withHandlers(t, func(f *matchingtest.Fixture) {
					refunded := died(f, handled("refunded"))
					f.Complete("failures", nextIn(f, "failures"))
					open := died(f, handled("open"))
					require.True(f, f.Get("q", refunded.Id).GetFailureHandled())
					require.False(f, f.Get("q", open.Id).GetFailureHandled())

					queue, count := back(f, skip, refunded.Id, open.Id)
					require.EqualValues(f, 1, count)
					requireEmptyQueue(f, "failures")
					ran := []string{nextIn(f, queue).GetId()}
					if !skip {
						ran = append(ran, nextIn(f, queue).GetId())
					}
					require.Contains(f, ran, open.Id)
					require.Empty(f, f.Poll(queue, 1, time.Minute, time.Hour))
				})
			})
		}
	}
}

func TestRedrive_ofTasksAndTheirDeadHandlersRunsOnlyTheTasks(t *testing.T) {
	const orders = 8
	for name, back := range waysBack {
		if name == "by ID" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				for range orders {
					s := handled("x")
					s.OnFailure.Queue = ""
					died(f, s)
					f.Bury(f.Next())
				}
				var started atomic.Int32
				ctx, stop := context.WithCancel(f.Ctx)
				defer stop()
				go f.Work(ctx, "q", 1, time.Minute, func(l *v1.LeasedTask) {
					if l.GetKind() == "mourn" {
						f.Errorf("a handler has started")
					}
					started.Add(1)
				})
				queue, _ := back(f, true)
				time.Sleep(time.Minute)
				for ; started.Load() < orders; started.Add(1) {
					f.Complete(queue, nextIn(f, queue))
				}
				requireEmptyQueue(f, queue)
				requireEmptyQueue(f, "q")
			})
		})
	}
}

func TestRedrive_findsTheHandlerWhereverItWaits(t *testing.T) {
	for name, leave := range map[string]func(f *matchingtest.Fixture) (queue string){
		"retrying": func(f *matchingtest.Fixture) string { decline(f, "failures", false); return "failures" },
		"dead":     func(f *matchingtest.Fixture) string { decline(f, "failures", true); return "failures" },
		"dead at its first step": func(f *matchingtest.Fixture) string {
			l := nextIn(f, "failures")
			recordIn(f, "failures", l, &v1.TaskError{Message: "no"})
			f.FailTask("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, NotRetryable: true})
			return "failures"
		},
		"a dead letter": func(f *matchingtest.Fixture) string {
			decline(f, "failures", true)
			useLetters(f, "failures")
			return "letters"
		},
		"moved": func(f *matchingtest.Fixture) string {
			decline(f, "failures", true)
			f.MakeQueue("other", 2)
			f.RedriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other"})
			return "other"
		},
		"in a former partition": func(f *matchingtest.Fixture) string { f.SetPartitionCount("failures", 1); return "failures" },
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				s := died(f, handled("x"))
				queue := leave(f)
				link := f.Get("q", s.Id).GetFailureHandler()
				require.Equal(f, queue, link.GetQueue())
				require.Equal(f, s.Id, f.Get(queue, link.GetId()).GetFailedTask().GetId())
				require.Contains(f, advice(f, s.Id).GetCommand(), "--skip-handled")
				f.RedriveTasks(s)
				requireEmptyQueue(f, queue)
				f.Only("x")
			})
		})
	}
}

func TestRedrive_withdrawsAHandlerFromTheOutbox(t *testing.T) {
	for _, way := range []string{"by ID", "to another queue"} {
		t.Run(way, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				block := func(on bool) {
					_, err := f.ChangeRow(f.Ctx, "default", "failures", func(row *v1.StoredQueue) error { row.Deleting = on; return nil })
					require.NoError(f, err)
				}
				block(true)
				queue, _ := waysBack[way](f, false, died(f, handled("x")).Id)
				f.UnloadAll("q", 3)
				nextIn(f, queue)
				block(false)
				require.Empty(f, failures(f, "failures"))
			})
		})
	}
}

func TestRedrive_withdrawsTheHandlersOfAllTasksThatComeBack(t *testing.T) {
	for name, run := range map[string]func(f *matchingtest.Fixture, s *v1.TaskSpec){
		"from a step": func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			f.Add("q", s)
			l := f.Next()
			recordIn(f, "q", l, nil)
			f.Bury(l)
			_, err := f.RedriveFromStep(f.Ctx, &v1.RedriveFromStepRequest{Namespace: "default", Queue: "q", Id: s.Id, Step: "s"})
			require.NoError(f, err)
		},
		"with a parent": func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			parent := died(f, matchingtest.Spec("parent"))
			s.After = []*v1.TaskRef{{Id: parent.Id}}
			f.Add("q", s)
			f.RedriveTasks(parent)
			f.Complete("q", f.Only("parent"))
		},
		"with a caller": func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			caller := f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("q", s))
			f.Bury(f.Only("x"))
			f.Bury(f.Only("caller"))
			f.RedriveTasks(caller)
			f.SuspendForAnHour(f.Only("caller"), matchingtest.GatherStep("q", s))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				run(f, handled("x"))
				f.Only("x")
				require.Empty(f, failures(f, "failures"))
			})
		})
	}
}

func TestRedrive_waitsForAHandlerThatHasStarted(t *testing.T) {
	for name, end := range map[string]func(f *matchingtest.Fixture, task string, handler *v1.LeasedTask){
		"completes": func(f *matchingtest.Fixture, _ string, l *v1.LeasedTask) { f.Complete("failures", l) },
		"fails": func(f *matchingtest.Fixture, _ string, l *v1.LeasedTask) {
			f.FailTask("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, RetryDelay: durationpb.New(0)})
			require.Empty(f, f.Poll("failures", 1, time.Minute, time.Hour))
		},
		"dies after a step": func(f *matchingtest.Fixture, task string, l *v1.LeasedTask) {
			recordIn(f, "failures", l, nil)
			f.FailTask("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, NotRetryable: true})
			f.RequireNothingStarts()
			require.Equal(f, "switchyard queue redrive failures "+l.Id, advice(f, task).GetCommand())
			f.RedriveIn("failures", &v1.RedriveDeadTasksRequest{All: true})
			f.Complete("failures", nextIn(f, "failures"))
		},
		"loses its queue": func(f *matchingtest.Fixture, _ string, _ *v1.LeasedTask) {
			_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "failures", Force: true})
			require.NoError(f, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				s := died(f, handled("x"))
				handler := nextIn(f, "failures")
				require.Equal(f, "leave_dead", advice(f, s.Id).GetAction())
				f.RedriveTasks(s)
				f.UnloadAll("q", 3)
				f.UnloadAll("failures", 3)
				f.RequireNothingStarts()
				f.RequireSound("q")
				require.Equal(f, v1.HoldReason_HOLD_REASON_FAILURE_HANDLER, f.Get("q", s.Id).GetHeldBy())
				require.Contains(f, f.Explain(s.Id, nil).GetReasons()[0].GetText(), handler.Id)
				end(f, s.Id, handler)
				f.Only("x")
			})
		})
	}
}

func TestRedrive_handledFailuresDoNotUseUpALimit(t *testing.T) {
	for _, to := range []string{"q", "other"} {
		withHandlers(t, func(f *matchingtest.Fixture) {
			f.MakeQueue("other", 1)
			for range 5 {
				died(f, handled("refunded"))
				f.Complete("failures", nextIn(f, "failures"))
			}
			open := died(f, handled("open"))
			f.RedriveIn("q", &v1.RedriveDeadTasksRequest{All: true, Limit: 1, ToQueue: to, SkipHandled: true})
			require.Equal(f, open.Id, nextIn(f, to).GetId())
		})
	}
}

func TestRedrive_skipsAChildUnlessItsCallerHasDiedOfIt(t *testing.T) {
	for name, c := range map[string]struct {
		then     func(f *matchingtest.Fixture, caller *v1.LeasedTask)
		handled  bool
		redriven int64
	}{
		"has yet to decide": {then: func(*matchingtest.Fixture, *v1.LeasedTask) {}},
		"has died":          {then: (*matchingtest.Fixture).Bury, redriven: 1},
		"has completed long ago": {handled: true, then: func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			f.Complete("q", l)
			time.Sleep(time.Hour)
		}},
		"has compensated and died": {handled: true, then: func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			f.Record(l, &matchingtest.StepRecord{Name: "refund", AfterFailure: true})
			f.Bury(l)
		}},
		"has continued": {handled: true, then: func(f *matchingtest.Fixture, l *v1.LeasedTask) {
			f.Record(l, &matchingtest.StepRecord{Type: v1.StepType_STEP_TYPE_CONTINUE, JournalVersion: api.JournalParallel})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				child := matchingtest.Spec("child")
				f.Waiting(matchingtest.Spec("caller"), matchingtest.GatherStep("failures", child))
				decline(f, "failures", true)
				c.then(f, f.Only("caller"))
				require.Equal(f, c.handled, f.Get("failures", child.Id).GetFailureHandled())
				require.Equal(f, c.redriven, f.RedriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: true}).GetRedriven())
			})
		})
	}
}

func TestRedrive_aChildSharesTheFailureHandlerOfItsCaller(t *testing.T) {
	withHandlers(t, func(f *matchingtest.Fixture) {
		child := matchingtest.Spec("child")
		caller := f.Waiting(handled("caller"), matchingtest.GatherStep("q", child))
		f.Bury(f.Only("child"))
		f.Bury(f.Only("caller"))
		require.Contains(f, advice(f, child.Id).GetCommand(), caller.Id)
		require.Zero(f, f.RedriveIn("q", &v1.RedriveDeadTasksRequest{Ids: []string{child.Id}, SkipHandled: true}).GetRedriven())
		nextIn(f, "failures")
		require.True(f, f.Get("q", child.Id).GetFailureHandled())
	})
}

func TestPurge_countsOrKeepsStartedRuns(t *testing.T) {
	for keep, purged := range map[bool]int64{false: 2, true: 1} {
		withHandlers(t, func(f *matchingtest.Fixture) {
			f.Waiting(matchingtest.Spec("started"), matchingtest.ReceiveStep())
			f.Add("q", matchingtest.Spec("fresh"))
			resp, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q", KeepStarted: keep})
			require.NoError(f, err)
			require.Equal(f, []int64{purged, 1, 0}, []int64{resp.GetPurged(), resp.GetStarted(), resp.GetKeptDeadLetters()})
		})
	}
}

func TestFailureHandler_onCancelIsAddedOnceTheTaskHasStopped(t *testing.T) {
	const cancelled = "x cancelled Cancelled"
	for name, c := range map[string]struct {
		do   func(f *matchingtest.Fixture, s *v1.TaskSpec)
		want string
	}{
		"waiting": {(*matchingtest.Fixture).Cancel, cancelled},
		"purged": {func(f *matchingtest.Fixture, _ *v1.TaskSpec) {
			f.SuspendForAnHour(f.Next(), matchingtest.SleepStep())
			f.Purge("q")
		}, cancelled},
		"dead": {func(f *matchingtest.Fixture, s *v1.TaskSpec) { decline(f, "q", true); f.Cancel(s) }, "x failed Declined"},
		"redriven behind its handler": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			decline(f, "q", true)
			handler := nextIn(f, "failures")
			f.RedriveTasks(s)
			f.Cancel(s)
			f.FailTask("failures", &v1.FailTasksRequest_Failure{LeaseToken: handler.LeaseToken, RetryDelay: durationpb.New(0)})
			time.Sleep(3 * time.Minute)
		}, "x failed Declined"},
		"running": {func(f *matchingtest.Fixture, s *v1.TaskSpec) {
			l := f.Next()
			f.Cancel(s)
			f.UnloadAll("q", 3)
			require.Empty(f, failures(f, "failures"))
			f.RequireSound("q")
			f.Complete("q", l)
		}, cancelled},
		"its worker is gone": {func(f *matchingtest.Fixture, s *v1.TaskSpec) { f.Next(); f.Cancel(s); time.Sleep(time.Hour) }, cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *matchingtest.Fixture) {
				s := handled("x")
				s.OnFailure.OnCancel = new(true)
				f.Add("q", s)
				c.do(f, s)
				require.Equal(f, []string{c.want}, failures(f, "failures"))
			})
		})
	}
}

func TestRedrive_doesNotWaitForAHandlerThatWasMovedAndHasEnded(t *testing.T) {
	withHandlers(t, func(f *matchingtest.Fixture) {
		s := died(f, handled("x"))
		decline(f, "failures", true)
		f.MakeQueue("other", 1)
		f.RedriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other"})
		_, err := f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "other", Force: true})
		require.NoError(f, err)
		f.RedriveTasks(s)
		f.Only("x")
	})
}

func TestRedrive_thatSkipsHandledFailuresNeverRunsBothATaskAndItsHandler(t *testing.T) {
	const orders = 300
	withHandlers(t, func(f *matchingtest.Fixture) {
		for i := range orders {
			f.Add("q", handled(fmt.Sprint(i)))
			f.Bury(f.Next())
		}
		var ran sync.Map
		var runs atomic.Int32
		ctx, stop := context.WithCancel(f.Ctx)
		defer stop()
		for _, queue := range []string{"q", "failures", "failures", "failures"} {
			go f.Work(ctx, queue, 1, time.Minute, func(l *v1.LeasedTask) {
				runs.Add(1)
				if _, both := ran.LoadOrStore(string(l.GetPayload()), true); both {
					f.Errorf("order %s was refunded and shipped", l.GetPayload())
				}
			})
		}
		waysBack["all"](f, true)
		time.Sleep(time.Minute)
		require.EqualValues(f, orders, runs.Load())
	})
}

func TestRepair_releasesATaskWhoseWithdrawalIsLost(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		s := died(f, handled("x"))
		nextIn(f, "failures")
		f.RedriveTasks(s)
		require.NoError(f, f.With(f.Ctx, routing.Root("default", "q"), func(p background.Partition) error {
			_, err := background.Lookup(f.Ctx, p, func(v *storage.View) (lost *rows.Withdrawal, err error) {
				err = rows.EachWithdrawal(v, p.UID(), &rows.Withdrawal{}, func(w *rows.Withdrawal) bool { lost = w; return false })
				return lost, err
			}, func(lost *rows.Withdrawal, look uint64) partition.AnyRequest {
				return &partition.EndWithdrawals{Look: look, Ended: []handlerrules.Ended{{Withdrawal: lost}}}
			})
			return err
		}))
		f.RequireNothingStarts()
		f.Repair("q", true)
		f.Only("x")
	})
}

func TestRedrive_takesADeathOfAnOlderLevelForHandled(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		gate.Raise(feature.Fourth)
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate, Partitions: 1})
		s := died(f, handled("x"))
		gate.Raise(feature.Fifth)
		require.Nil(f, f.Get("q", s.Id).GetFailureHandler())
		require.Zero(f, f.RedriveIn("q", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: true}).GetRedriven())
		f.RedriveTasks(s)
		f.Only("x")
		nextIn(f, "failures")
	})
}
