package matching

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
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// withHandlers runs a test with the queues "q" and "failures", and checks that no withdrawal is left.
func withHandlers(t *testing.T, test func(f *fixture)) {
	withEnds(t, &v1.QueueConfig{Partitions: 3}, func(f *fixture) {
		f.makeQueue("failures", 3)
		test(f)
		time.Sleep(time.Minute)
		for n := range int32(3) {
			_, stored, err := f.StoredMeta(f.ctx, routing.Root("default", "q").Sibling(n))
			require.NoError(f, err)
			require.False(f, stored && f.pending("q", n).Withdrawals)
		}
	})
}

// died adds a task, lets it die, and gives its handler time to arrive.
func (f *fixture) died(s *v1.TaskSpec) *v1.TaskSpec {
	f.Helper()
	f.add("q", s)
	f.bury(f.next())
	time.Sleep(time.Second)
	return s
}

func (f *fixture) nextIn(queue string) *v1.LeasedTask {
	f.Helper()
	tasks := f.poll(queue, 1, time.Minute, time.Hour)
	require.Len(f, tasks, 1)
	return tasks[0]
}

func (f *fixture) redriveIn(queue string, req *v1.RedriveDeadTasksRequest) *v1.RedriveDeadTasksResponse {
	f.Helper()
	req.Namespace = "default"
	req.Queue = queue
	resp, err := f.RedriveDeadTasks(f.ctx, req)
	require.NoError(f, err)
	return resp
}

func (f *fixture) recordIn(queue string, l *v1.LeasedTask, failure *v1.TaskError) {
	f.Helper()
	step := &stepRecord{LeaseToken: l.GetLeaseToken(), Name: "s", Type: v1.StepType_STEP_TYPE_RUN, Error: failure}
	resp, err := f.RecordSteps(f.ctx, &v1.RecordStepsRequest{Namespace: "default", Queue: queue, Records: []*stepRecord{step}})
	require.NoError(f, err)
	require.Nil(f, resp.GetResults()[0].GetError())
}

func (f *fixture) requireEmptyQueue(queue string) {
	f.Helper()
	page, err := f.ListTasks(f.ctx, &v1.ListTasksRequest{Namespace: "default", Queue: queue, PageSize: 100, ScanLimit: 1000})
	require.NoError(f, err)
	require.Empty(f, page.GetTasks())
}

func (f *fixture) useLetters(queue string) {
	f.makeQueue("letters", 2)
	f.update(queue, &v1.QueueConfig{DeadLetterQueue: "letters"}, "dead_letter_queue")
	time.Sleep(time.Hour) // The queue forgets where its tasks have gone.
}

func (f *fixture) advice(id string) *v1.WaitReason_Remedy {
	return f.explain(id, nil).GetReasons()[0].GetRemedies()[0]
}

// waysBack redrive all dead tasks of "q". They return the queue where those are then, and the count of handled failures.
var waysBack = map[string]func(f *fixture, skip bool, ids ...string) (string, int64){
	"by ID": func(f *fixture, skip bool, ids ...string) (string, int64) {
		return "q", f.redriveIn("q", &v1.RedriveDeadTasksRequest{Ids: ids, SkipHandled: skip}).GetHandled()
	},
	"all": func(f *fixture, skip bool, _ ...string) (string, int64) {
		return "q", f.redriveIn("q", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: skip}).GetHandled()
	},
	"to another queue": func(f *fixture, skip bool, _ ...string) (string, int64) {
		f.makeQueue("other", 2)
		return "other", f.redriveIn("q", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other", SkipHandled: skip}).GetHandled()
	},
	"from a dead-letter queue": func(f *fixture, skip bool, _ ...string) (string, int64) {
		f.useLetters("q")
		return "q", f.redriveIn("letters", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "q", SkipHandled: skip}).GetHandled()
	},
	"operation": func(f *fixture, skip bool, _ ...string) (string, int64) {
		op := f.endOf(f.startUpdate(&taskUpdate{All: true, Action: v1.TaskAction_TASK_ACTION_REDRIVE, SkipHandled: &skip}))
		return "q", op.GetHandled() + convert.Skipped(op, v1.Skip_REASON_HANDLED)
	},
	"move": func(f *fixture, skip bool, _ ...string) (string, int64) {
		f.makeQueue("other", 2)
		op := f.endOf(f.startUpdate(&taskUpdate{All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "other", SkipHandled: &skip}))
		return "other", op.GetHandled() + convert.Skipped(op, v1.Skip_REASON_HANDLED)
	},
}

func TestRedrive_withdrawsWaitingHandlersAndCountsOrSkipsHandledFailures(t *testing.T) {
	for name, back := range waysBack {
		for _, skip := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", skip), func(t *testing.T) {
				withHandlers(t, func(f *fixture) {
					refunded := f.died(handled("refunded"))
					f.complete("failures", f.nextIn("failures"))
					open := f.died(handled("open"))
					require.True(f, f.get("q", refunded.Id).GetFailureHandled())
					require.False(f, f.get("q", open.Id).GetFailureHandled())

					queue, count := back(f, skip, refunded.Id, open.Id)
					require.EqualValues(f, 1, count)
					f.requireEmptyQueue("failures")
					ran := []string{f.nextIn(queue).GetId()}
					if !skip {
						ran = append(ran, f.nextIn(queue).GetId())
					}
					require.Contains(f, ran, open.Id)
					require.Empty(f, f.poll(queue, 1, time.Minute, time.Hour))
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
			withHandlers(t, func(f *fixture) {
				for range orders {
					s := handled("x")
					s.OnFailure.Queue = ""
					f.died(s)
					f.bury(f.next())
				}
				var started atomic.Int32
				ctx, stop := context.WithCancel(f.ctx)
				defer stop()
				go f.work(ctx, "q", 1, time.Minute, func(l *v1.LeasedTask) {
					if l.GetKind() == "mourn" {
						f.Errorf("a handler has started")
					}
					started.Add(1)
				})
				queue, _ := back(f, true)
				time.Sleep(time.Minute)
				for ; started.Load() < orders; started.Add(1) {
					f.complete(queue, f.nextIn(queue))
				}
				f.requireEmptyQueue(queue)
				f.requireEmptyQueue("q")
			})
		})
	}
}

func TestRedrive_findsTheHandlerWhereverItWaits(t *testing.T) {
	for name, leave := range map[string]func(f *fixture) (queue string){
		"retrying": func(f *fixture) string { f.decline("failures", false); return "failures" },
		"dead":     func(f *fixture) string { f.decline("failures", true); return "failures" },
		"dead at its first step": func(f *fixture) string {
			l := f.nextIn("failures")
			f.recordIn("failures", l, &v1.TaskError{Message: "no"})
			f.fail("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, NotRetryable: true})
			return "failures"
		},
		"a dead letter": func(f *fixture) string { f.decline("failures", true); f.useLetters("failures"); return "letters" },
		"moved": func(f *fixture) string {
			f.decline("failures", true)
			f.makeQueue("other", 2)
			f.redriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other"})
			return "other"
		},
		"in a former partition": func(f *fixture) string { f.setPartitionCount("failures", 1); return "failures" },
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				s := f.died(handled("x"))
				queue := leave(f)
				link := f.get("q", s.Id).GetFailureHandler()
				require.Equal(f, queue, link.GetQueue())
				require.Equal(f, s.Id, f.get(queue, link.GetId()).GetFailedTask().GetId())
				require.Contains(f, f.advice(s.Id).GetCommand(), "--skip-handled")
				f.redriveTasks(s)
				f.requireEmptyQueue(queue)
				f.only("x")
			})
		})
	}
}

func TestRedrive_withdrawsAHandlerFromTheOutbox(t *testing.T) {
	for _, way := range []string{"by ID", "to another queue"} {
		t.Run(way, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				block := func(on bool) {
					_, err := f.ChangeRow(f.ctx, "default", "failures", func(row *v1.StoredQueue) error { row.Deleting = on; return nil })
					require.NoError(f, err)
				}
				block(true)
				queue, _ := waysBack[way](f, false, f.died(handled("x")).Id)
				f.unloadAll("q", 3)
				f.nextIn(queue)
				block(false)
				require.Empty(f, f.failures("failures"))
			})
		})
	}
}

func TestRedrive_withdrawsTheHandlersOfAllTasksThatComeBack(t *testing.T) {
	for name, run := range map[string]func(f *fixture, s *v1.TaskSpec){
		"from a step": func(f *fixture, s *v1.TaskSpec) {
			f.add("q", s)
			l := f.next()
			f.recordIn("q", l, nil)
			f.bury(l)
			_, err := f.RedriveFromStep(f.ctx, &v1.RedriveFromStepRequest{Namespace: "default", Queue: "q", Id: s.Id, Step: "s"})
			require.NoError(f, err)
		},
		"with a parent": func(f *fixture, s *v1.TaskSpec) {
			parent := f.died(spec("parent"))
			s.After = []*v1.TaskRef{{Id: parent.Id}}
			f.add("q", s)
			f.redriveTasks(parent)
			f.complete("q", f.only("parent"))
		},
		"with a caller": func(f *fixture, s *v1.TaskSpec) {
			caller := f.waiting(spec("caller"), aGather("q", s))
			f.bury(f.only("x"))
			f.bury(f.only("caller"))
			f.redriveTasks(caller)
			f.suspendForAnHour(f.only("caller"), aGather("q", s))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				run(f, handled("x"))
				f.only("x")
				require.Empty(f, f.failures("failures"))
			})
		})
	}
}

func TestRedrive_waitsForAHandlerThatHasStarted(t *testing.T) {
	for name, end := range map[string]func(f *fixture, task string, handler *v1.LeasedTask){
		"completes": func(f *fixture, _ string, l *v1.LeasedTask) { f.complete("failures", l) },
		"fails": func(f *fixture, _ string, l *v1.LeasedTask) {
			f.fail("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, RetryDelay: durationpb.New(0)})
			require.Empty(f, f.poll("failures", 1, time.Minute, time.Hour))
		},
		"dies after a step": func(f *fixture, task string, l *v1.LeasedTask) {
			f.recordIn("failures", l, nil)
			f.fail("failures", &v1.FailTasksRequest_Failure{LeaseToken: l.LeaseToken, NotRetryable: true})
			f.requireNothingStarts()
			require.Equal(f, "switchyard queue redrive failures "+l.Id, f.advice(task).GetCommand())
			f.redriveIn("failures", &v1.RedriveDeadTasksRequest{All: true})
			f.complete("failures", f.nextIn("failures"))
		},
		"loses its queue": func(f *fixture, _ string, _ *v1.LeasedTask) {
			_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "failures", Force: true})
			require.NoError(f, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				s := f.died(handled("x"))
				handler := f.nextIn("failures")
				require.Equal(f, "leave_dead", f.advice(s.Id).GetAction())
				f.redriveTasks(s)
				f.unloadAll("q", 3)
				f.unloadAll("failures", 3)
				f.requireNothingStarts()
				f.requireSound("q")
				require.Equal(f, v1.HoldReason_HOLD_REASON_FAILURE_HANDLER, f.get("q", s.Id).GetHeldBy())
				require.Contains(f, f.explain(s.Id, nil).GetReasons()[0].GetText(), handler.Id)
				end(f, s.Id, handler)
				f.only("x")
			})
		})
	}
}

func TestRedrive_handledFailuresDoNotUseUpALimit(t *testing.T) {
	for _, to := range []string{"q", "other"} {
		withHandlers(t, func(f *fixture) {
			f.makeQueue("other", 1)
			for range 5 {
				f.died(handled("refunded"))
				f.complete("failures", f.nextIn("failures"))
			}
			open := f.died(handled("open"))
			f.redriveIn("q", &v1.RedriveDeadTasksRequest{All: true, Limit: 1, ToQueue: to, SkipHandled: true})
			require.Equal(f, open.Id, f.nextIn(to).GetId())
		})
	}
}

func TestRedrive_skipsAChildUnlessItsCallerHasDiedOfIt(t *testing.T) {
	for name, c := range map[string]struct {
		then     func(f *fixture, caller *v1.LeasedTask)
		handled  bool
		redriven int64
	}{
		"has yet to decide": {then: func(*fixture, *v1.LeasedTask) {}},
		"has died":          {then: (*fixture).bury, redriven: 1},
		"has completed long ago": {handled: true, then: func(f *fixture, l *v1.LeasedTask) {
			f.complete("q", l)
			time.Sleep(time.Hour)
		}},
		"has compensated and died": {handled: true, then: func(f *fixture, l *v1.LeasedTask) {
			f.record(l, &stepRecord{Name: "refund", AfterFailure: true})
			f.bury(l)
		}},
		"has continued": {handled: true, then: func(f *fixture, l *v1.LeasedTask) {
			f.record(l, &stepRecord{Type: v1.StepType_STEP_TYPE_CONTINUE, JournalVersion: api.JournalParallel})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				child := spec("child")
				f.waiting(spec("caller"), aGather("failures", child))
				f.decline("failures", true)
				c.then(f, f.only("caller"))
				require.Equal(f, c.handled, f.get("failures", child.Id).GetFailureHandled())
				require.Equal(f, c.redriven, f.redriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: true}).GetRedriven())
			})
		})
	}
}

func TestRedrive_aChildSharesTheFailureHandlerOfItsCaller(t *testing.T) {
	withHandlers(t, func(f *fixture) {
		child := spec("child")
		caller := f.waiting(handled("caller"), aGather("q", child))
		f.bury(f.only("child"))
		f.bury(f.only("caller"))
		require.Contains(f, f.advice(child.Id).GetCommand(), caller.Id)
		require.Zero(f, f.redriveIn("q", &v1.RedriveDeadTasksRequest{Ids: []string{child.Id}, SkipHandled: true}).GetRedriven())
		f.nextIn("failures")
		require.True(f, f.get("q", child.Id).GetFailureHandled())
	})
}

func TestPurge_countsOrKeepsStartedRuns(t *testing.T) {
	for keep, purged := range map[bool]int64{false: 2, true: 1} {
		withHandlers(t, func(f *fixture) {
			f.waiting(spec("started"), aReceive())
			f.add("q", spec("fresh"))
			resp, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q", KeepStarted: keep})
			require.NoError(f, err)
			require.Equal(f, []int64{purged, 1, 0}, []int64{resp.GetPurged(), resp.GetStarted(), resp.GetKeptDeadLetters()})
		})
	}
}

func TestFailureHandler_onCancelIsAddedOnceTheTaskHasStopped(t *testing.T) {
	const cancelled = "x cancelled Cancelled"
	for name, c := range map[string]struct {
		do   func(f *fixture, s *v1.TaskSpec)
		want string
	}{
		"waiting": {(*fixture).cancelTask, cancelled},
		"purged":  {func(f *fixture, _ *v1.TaskSpec) { f.suspendForAnHour(f.next(), aSleep()); f.purge("q") }, cancelled},
		"dead":    {func(f *fixture, s *v1.TaskSpec) { f.decline("q", true); f.cancelTask(s) }, "x failed Declined"},
		"redriven behind its handler": {func(f *fixture, s *v1.TaskSpec) {
			f.decline("q", true)
			handler := f.nextIn("failures")
			f.redriveTasks(s)
			f.cancelTask(s)
			f.fail("failures", &v1.FailTasksRequest_Failure{LeaseToken: handler.LeaseToken, RetryDelay: durationpb.New(0)})
			time.Sleep(3 * time.Minute)
		}, "x failed Declined"},
		"running": {func(f *fixture, s *v1.TaskSpec) {
			l := f.next()
			f.cancelTask(s)
			f.unloadAll("q", 3)
			require.Empty(f, f.failures("failures"))
			f.requireSound("q")
			f.complete("q", l)
		}, cancelled},
		"its worker is gone": {func(f *fixture, s *v1.TaskSpec) { f.next(); f.cancelTask(s); time.Sleep(time.Hour) }, cancelled},
	} {
		t.Run(name, func(t *testing.T) {
			withHandlers(t, func(f *fixture) {
				s := handled("x")
				s.OnFailure.OnCancel = new(true)
				f.add("q", s)
				c.do(f, s)
				require.Equal(f, []string{c.want}, f.failures("failures"))
			})
		})
	}
}

func TestRedrive_doesNotWaitForAHandlerThatWasMovedAndHasEnded(t *testing.T) {
	withHandlers(t, func(f *fixture) {
		s := f.died(handled("x"))
		f.decline("failures", true)
		f.makeQueue("other", 1)
		f.redriveIn("failures", &v1.RedriveDeadTasksRequest{All: true, ToQueue: "other"})
		_, err := f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "other", Force: true})
		require.NoError(f, err)
		f.redriveTasks(s)
		f.only("x")
	})
}

func TestRedrive_thatSkipsHandledFailuresNeverRunsBothATaskAndItsHandler(t *testing.T) {
	const orders = 300
	withHandlers(t, func(f *fixture) {
		for i := range orders {
			f.add("q", handled(fmt.Sprint(i)))
			f.bury(f.next())
		}
		var ran sync.Map
		var runs atomic.Int32
		ctx, stop := context.WithCancel(f.ctx)
		defer stop()
		for _, queue := range []string{"q", "failures", "failures", "failures"} {
			go f.work(ctx, queue, 1, time.Minute, func(l *v1.LeasedTask) {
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
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		s := f.died(handled("x"))
		f.nextIn("failures")
		f.redriveTasks(s)
		require.NoError(f, f.With(f.ctx, routing.Root("default", "q"), func(p background.Partition) error {
			_, err := background.Lookup(f.ctx, p, func(v *storage.View) (lost *rows.Withdrawal, err error) {
				err = rows.EachWithdrawal(v, p.UID(), &rows.Withdrawal{}, func(w *rows.Withdrawal) bool { lost = w; return false })
				return lost, err
			}, func(lost *rows.Withdrawal, look uint64) partition.AnyRequest {
				return &partition.EndWithdrawals{Look: look, Ended: []handlerrules.Ended{{Withdrawal: lost}}}
			})
			return err
		}))
		f.requireNothingStarts()
		f.repair("q", true)
		f.only("x")
	})
}

func TestRedrive_takesADeathOfAnOlderLevelForHandled(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		gate := &feature.Gate{}
		gate.Raise(feature.Fourth)
		f := timelessFixture(t, Options{Router: newStore(t, ""), Level: gate, Partitions: 1})
		s := f.died(handled("x"))
		gate.Raise(feature.Fifth)
		require.Nil(f, f.get("q", s.Id).GetFailureHandler())
		require.Zero(f, f.redriveIn("q", &v1.RedriveDeadTasksRequest{All: true, SkipHandled: true}).GetRedriven())
		f.redriveTasks(s)
		f.only("x")
		f.nextIn("failures")
	})
}
