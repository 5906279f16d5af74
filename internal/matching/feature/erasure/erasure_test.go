package erasure_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// lives take a task to each of its states, and give it all that it can have there.
var lives = map[string]func(r rig, s *v1.TaskSpec, text string){
	"ready":   func(r rig, s *v1.TaskSpec, _ string) { r.Add("q", s) },
	"delayed": func(r rig, s *v1.TaskSpec, _ string) { s.Delay = durationpb.New(24 * time.Hour); r.Add("q", s) },
	"leased": func(r rig, s *v1.TaskSpec, text string) {
		r.Add("q", s)
		r.WriteLog(r.take("q"), "", 0, text)
	},
	"retrying": func(r rig, s *v1.TaskSpec, text string) {
		s.Retry = &v1.RetryPolicy{InitialBackoff: durationpb.New(time.Hour), MaxBackoff: durationpb.New(time.Hour)}
		r.Add("q", s)
		r.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: r.Next().GetLeaseToken(), Error: text})
	},
	"suspended": func(r rig, s *v1.TaskSpec, text string) {
		r.Add("q", s)
		l := r.Next()
		r.Record(l, &matchingtest.StepRecord{Name: "first", Value: &v1.Value{Payload: []byte(text)}})
		r.SuspendForAnHour(l, matchingtest.SleepStep())
	},
	"dead": func(r rig, s *v1.TaskSpec, text string) { r.Add("q", s); r.bury("q", r.Next(), text) },
	"completed after a redrive": func(r rig, s *v1.TaskSpec, text string) {
		r.Add("q", s)
		r.bury("q", r.Next(), text)
		r.RedriveTasks(s)
		l := r.Next()
		r.WriteLog(l, "", 0, text)
		for n := range 150 { // Its journal is then deleted as a range.
			r.Record(l, &matchingtest.StepRecord{Name: fmt.Sprint("step", n), Value: &v1.Value{Payload: []byte(text)}})
		}
		r.complete("q", l, text)
	},
	"cancelled": func(r rig, s *v1.TaskSpec, _ string) { r.Add("q", s); r.Cancel(s) },
	"expired": func(r rig, s *v1.TaskSpec, _ string) {
		r.Add("q", matchingtest.WithTTL(s, time.Second))
		time.Sleep(2 * time.Second)
	},
}

func TestErasure_leavesOnlyTheIDOfATaskInAnyState(t *testing.T) {
	for state, live := range lives {
		for _, size := range []int{0, 2000} {
			t.Run(fmt.Sprint(state, "/", size), func(t *testing.T) {
				withQueue(t, matchingtest.Keeping(1), func(r rig) {
					named := func(tenant string) *v1.TaskSpec {
						s := specOf(tenant)
						s.Payload = append(s.Payload, make([]byte, size)...)
						s.Key = "key of " + tenant
						s.Unique = &v1.Unique{Value: "name of " + tenant, Window: durationpb.New(24 * time.Hour)}
						return s
					}
					other, erased := named("bob"), named(ann)
					live(r, other, "a text of bob")
					live(r, erased, "a text of "+ann)
					require.NotEmpty(r, r.spacesWith(ann))

					e := r.erase(ofTenant(ann))
					require.EqualValues(r, 1, e.GetErased())
					require.Empty(r, gaps(e))
					r.requireGone(ann)
					require.Equal(r, v1.TaskState_TASK_STATE_CANCELLED, r.State(erased))
					require.Equal(r, other.GetPayload(), r.Get("q", other.GetId()).GetPayload())

					r.Add("q", erased)
					r.requireGone(ann)
					require.Zero(r, r.erase(ofTenant(ann)).GetErased())
				})
			})
		}
	}
}

func TestErasure_takesAFairnessKeyThatIsFarAheadAndTheWindowOfACancelledTask(t *testing.T) {
	withQueue(t, &v1.QueueConfig{Partitions: 4}, func(r rig) {
		for n := range 600 {
			s := specOf(ann)
			s.Unique = &v1.Unique{Value: fmt.Sprint(ann, n), Window: durationpb.New(time.Hour)}
			r.Add("q", s, specOf("bob"))
		}
		r.UnloadAll("q", 4)
		require.Equal(r, [4]int64{600, 600}, counts(r.erase(ofTenant(ann))))
		r.requireGone(ann)
		require.EqualValues(r, 600, r.Describe("q").GetCounts().GetReady())
	})
}

func TestErasure_refusesWhatTheWorkerOfAnErasedTaskSends(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		s := specOf(ann)
		s.OnFailure = &v1.FailureHandler{Kind: "undo", OnCancel: new(true)}
		r.Add("q", s)
		l := r.Next()
		r.erase(ofTenant(ann))
		require.NotNil(r, r.Record(l, &matchingtest.StepRecord{Name: "late", Value: &v1.Value{Payload: []byte(ann)}}).GetError())
		resp, err := r.CompleteTasks(r.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: "q", AcceptExpired: true,
			LeaseTokens: [][]byte{l.GetLeaseToken()}, Results: []*v1.Value{{Payload: []byte(ann)}}})
		require.NoError(r, err)
		require.Equal(r, reason.TaskCancelled, resp.GetResults()[0].GetError().GetReason())
		r.RequireNothingStarts()
		r.requireGone(ann)
	})
}

func TestErasure_takesTheBodyThatWaitsForTheHandlerOfACancelledTask(t *testing.T) {
	withQueue(t, &v1.QueueConfig{Partitions: 1}, func(r rig) {
		s := specOf(ann)
		s.Payload = append(s.Payload, make([]byte, 2000)...)
		s.OnFailure = &v1.FailureHandler{Kind: "undo", OnCancel: new(true)}
		r.Add("q", s)
		l := r.Next()
		r.Cancel(s)
		require.EqualValues(r, 1, r.erase(ofTenant(ann)).GetErased())
		r.Complete("q", l)
		r.RequireNothingStarts()
		r.requireGone(ann)
	})
}

func TestErasure_byIDFollowsChildrenHandlersAndDeadLetters(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"with history": matchingtest.Keeping(2), "without": {Partitions: 2}} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, config, func(r rig) {
				r.CreateWith("letters", config)
				r.CreateWith("children", config)
				handlers := proto.CloneOf(config)
				handlers.DeadLetterQueue = "letters"
				r.CreateWith("handlers", handlers)
				plain := func() *v1.TaskSpec {
					s := matchingtest.Spec(ann)
					s.OnFailure = &v1.FailureHandler{Kind: "undo", Queue: "handlers"}
					return s
				}
				parent := r.Waiting(matchingtest.Spec(ann), matchingtest.GatherStep("children", plain(), plain(), plain()))
				r.complete("children", r.take("children"), "the result of "+ann)
				r.bury("children", r.take("children"), "the error of "+ann)
				r.bury("handlers", r.take("handlers"), "another error of "+ann)
				time.Sleep(5 * time.Second)
				bystander := specOf("bob")
				r.Add("children", bystander)

				e := r.erase(&v1.EraseTasksRequest{Ids: []string{parent.GetId()}})
				require.Equal(r, [4]int64{6, 4, 5}, counts(e))
				r.requireGone(ann)
				require.Equal(r, bystander.GetId(), r.take("children").GetId())
			})
		})
	}
}

func TestErasure_ofADeadLetterTakesWhatItsOriginHasKept(t *testing.T) {
	config := matchingtest.Keeping(1)
	config.DeadLetterQueue = "letters"
	withQueue(t, config, func(r rig) {
		s := specOf(ann)
		r.Add("q", s)
		r.bury("q", r.Next(), "the error of "+ann)
		time.Sleep(5 * time.Second)
		req := ofTenant(ann)
		req.Queues = []string{"letters"}
		require.Equal(r, [4]int64{2, 1, 1}, counts(r.erase(req)))
		r.requireGone(ann)
	})
}

func TestErasure_followsNoOriginThatWasCopiedFromAnotherTask(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		other, s := specOf("bob"), specOf(ann)
		s.Headers = map[string]string{api.HeaderOriginQueue: "q", api.HeaderOriginID: other.GetId()}
		r.Add("q", other, s)
		require.EqualValues(r, 1, r.erase(ofTenant(ann)).GetErased())
		require.Equal(r, v1.TaskState_TASK_STATE_READY, r.State(other))
	})
}

func TestErasure_ofAChildLeavesItsCallerACancellation(t *testing.T) {
	for name, test := range map[string]struct {
		ends func(r rig)
		want v1.StepState
	}{
		"that runs":          {func(rig) {}, v1.StepState_STEP_STATE_FAILED},
		"that has completed": {func(r rig) { r.complete("children", r.take("children"), ann) }, v1.StepState_STEP_STATE_FAILED},
		"that has died":      {func(r rig) { r.bury("children", r.take("children"), ann) }, v1.StepState_STEP_STATE_FAILED},
		"whose caller has completed": {func(r rig) {
			r.complete("children", r.take("children"), ann)
			r.complete("q", r.Next(), "done")
		}, v1.StepState_STEP_STATE_COMPLETED},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, matchingtest.Keeping(1), func(r rig) {
				r.CreateWith("children", matchingtest.Keeping(1))
				child := specOf(ann)
				child.Key = ann
				parent := r.Waiting(specOf("bob"), matchingtest.GatherStep("children", child))
				test.ends(r)
				time.Sleep(time.Second)

				e := r.erase(ofTenant(ann))
				require.EqualValues(r, 1, e.GetErased())
				require.Equal(r, name != "that runs", slices.Contains(idsOf(e, v1.ErasureGapReason_ERASURE_GAP_REASON_QUOTED), parent.GetId()))
				r.requireGone(ann)
				steps := r.steps(parent)
				require.Equal(r, test.want, steps[0].GetState())
				require.Equal(r, api.ErrorCancelled, steps[1].GetError().GetType())
				require.Equal(r, parent.GetPayload(), r.Get("q", parent.GetId()).GetPayload())
			})
		})
	}
}

func TestErasure_isACancellationToDependents(t *testing.T) {
	withQueue(t, &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Hour)}, func(r rig) {
		done, waiting := specOf(ann), specOf(ann)
		reader, blocked := matchingtest.After(specOf("bob"), done), matchingtest.After(specOf("bob"), waiting)
		r.Add("q", done)
		r.Add("q", reader)
		r.complete("q", r.Next(), ann)
		r.Add("q", waiting)
		r.Add("q", blocked)
		time.Sleep(time.Second)

		r.erase(ofTenant(ann))
		r.requireGone(ann)
		require.Equal(r, v1.TaskState_TASK_STATE_DEAD, r.State(blocked))
		require.Equal(r, v1.TaskState_TASK_STATE_READY, r.State(reader))
		require.Equal(r, v1.TaskState_TASK_STATE_CANCELLED, r.State(done))
	})
}

func TestErasure_listsTheOffloadedObjects(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		var names []string
		offloaded := func() []byte {
			names = append(names, fmt.Sprintf("%064d", len(names)))
			return envelope.Marshal([]string{envelope.Offload}, []byte(names[len(names)-1]), nil)
		}
		s := specOf(ann)
		s.Payload = offloaded()
		r.Add("q", s)
		l := r.Next()
		r.Record(l, &matchingtest.StepRecord{Name: "first", Value: &v1.Value{Payload: offloaded()}})
		r.complete("q", l, string(offloaded()))
		r.AddSpecs(1200, func(_ int, s *v1.TaskSpec) { s.FairnessKey, s.Payload = ann, offloaded() })

		id := r.erase(ofTenant(ann)).GetId()
		first := r.get(id)
		rest, err := r.GetErasure(r.Ctx, &v1.GetErasureRequest{Namespace: "default", Id: id, IncludeObjects: true, PageToken: first.GetNextPageToken()})
		require.NoError(r, err)
		require.Empty(r, rest.GetNextPageToken())
		require.Equal(r, names, append(first.GetObjects(), rest.GetObjects()...))
	})
}

func TestErasure_reportsWhatItLeaves(t *testing.T) {
	for why, leave := range map[v1.ErasureGapReason]func(r rig, req *v1.EraseTasksRequest){
		v1.ErasureGapReason_ERASURE_GAP_REASON_UNREADABLE: func(r rig, req *v1.EraseTasksRequest) {
			req.Filter.PayloadContains = "a"
			s := specOf(ann)
			s.Payload = envelope.Marshal([]string{envelope.Encryption}, bytes.Repeat([]byte("aaa"), 20), nil)
			r.Add("q", s)
		},
		v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT: func(r rig, _ *v1.EraseTasksRequest) {
			r.Add("q", specOf(ann))
			r.complete("q", r.Next(), "result")
		},
		v1.ErasureGapReason_ERASURE_GAP_REASON_UNDER_WAY: func(r rig, _ *v1.EraseTasksRequest) {
			r.CreateWith("full", &v1.QueueConfig{Partitions: 1, MaxLength: 1})
			r.AddSome("full", 5)
			r.Update("q", &v1.QueueConfig{DeadLetterQueue: "full", KeepCompleted: durationpb.New(time.Hour)}, "dead_letter_queue", "keep_completed")
			r.Add("q", specOf("bob"))
			r.bury("q", r.Next(), "no")
			time.Sleep(5 * time.Second)
		},
		v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING: func(r rig, _ *v1.EraseTasksRequest) {
			s := specOf(ann)
			s.Unique = &v1.Unique{Value: ann}
			r.Add("q", s)
			r.Next()
		},
		v1.ErasureGapReason_ERASURE_GAP_REASON_SCHEDULE: func(r rig, _ *v1.EraseTasksRequest) {
			spec := &v1.ScheduleSpec{Cron: "0 0 1 6 *", Task: &v1.TaskSpec{Kind: "k", FairnessKey: ann}}
			_, err := r.PutSchedule(r.Ctx, &v1.PutScheduleRequest{Namespace: "default", Queue: "q", Name: "yearly", Spec: spec})
			require.NoError(r, err)
		},
		v1.ErasureGapReason_ERASURE_GAP_REASON_OPERATION: func(r rig, req *v1.EraseTasksRequest) {
			r.EndOf(r.StartUpdate(&matchingtest.TaskUpdate{Filter: req.Filter, Action: v1.TaskAction_TASK_ACTION_CANCEL}))
		},
	} {
		t.Run(why.String(), func(t *testing.T) {
			withQueue(t, &v1.QueueConfig{Partitions: 1}, func(r rig) {
				req := ofTenant(ann)
				leave(r, req)
				e := r.erase(req)
				require.Equal(r, map[v1.ErasureGapReason]int64{why: 1}, gaps(e))
				where := `queue "q"`
				if why == v1.ErasureGapReason_ERASURE_GAP_REASON_UNDER_WAY {
					where = `queue "full"`
				}
				require.Contains(r, e.GetGaps()[0].GetDescription(), where)
			})
		})
	}
}

func TestErasure_sparesAndReportsTasksThatAreAddedAfterItsStart(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		// The first erasure waits for this worker, and the second for the first.
		running := specOf("bob")
		running.Unique = &v1.Unique{Value: "v"}
		r.Add("q", running)
		r.take("q")
		r.start(ofTenant("bob"))
		time.Sleep(time.Second)
		id := r.start(ofTenant(ann))
		time.Sleep(time.Second)
		later := specOf(ann)
		r.Add("q", later)
		require.Contains(r, r.get(id).GetErasure().GetProblem(), "waiting for erasure")
		require.Equal(r, map[v1.ErasureGapReason]int64{v1.ErasureGapReason_ERASURE_GAP_REASON_ADDED_LATER: 1}, gaps(r.endOf(id)))
		require.Equal(r, v1.TaskState_TASK_STATE_READY, r.State(later))
	})
}

func TestStopErasure_keepsItsCountsAndDropsItsFilter(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		running := specOf(ann)
		running.Unique = &v1.Unique{Value: "v"}
		r.Add("q", running)
		l := r.Next()
		id := r.start(ofTenant(ann))
		time.Sleep(5 * time.Second)
		_, err := r.StopErasure(r.Ctx, &v1.StopErasureRequest{Namespace: "default", Id: id})
		require.NoError(r, err)
		e := r.endOf(id)
		require.Equal(r, v1.ErasureState_ERASURE_STATE_STOPPED, e.GetState())
		require.Equal(r, [4]int64{1, 1}, counts(e))
		r.Complete("q", l)
		r.requireGone(ann)
	})
}

func TestStopErasure_selectsNoMoreButLeavesNoChildOfAnErasedTask(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		r.CreateWith("children", matchingtest.Keeping(2))
		parent := r.Waiting(specOf(ann), matchingtest.GatherStep("children", matchingtest.Spec("a child"), matchingtest.Spec("a child")))
		running := specOf("bob")
		running.Unique = &v1.Unique{Value: "v"}
		r.Add("q", running)
		l := r.Next()
		spared := specOf(ann)
		r.Add("q", spared)

		// An erasure that waits for a worker holds up the next one, whose first write the test then makes itself.
		r.start(ofTenant("bob"))
		time.Sleep(time.Second)
		id := r.start(ofTenant(ann))
		parentID := uuid.MustParse(parent.GetId())
		_, err := r.StepErasure(r.Ctx, &v1.StepErasureRequest{
			Namespace: "default", Queue: "q", Number: uint64(r.get(id).GetErasure().GetStartedAt().AsTime().UnixNano()),
			Targets: []*v1.StepErasureRequest_Target{{Id: parentID[:]}},
		})
		require.NoError(r, err)
		_, err = r.StopErasure(r.Ctx, &v1.StopErasureRequest{Namespace: "default", Id: id})
		require.NoError(r, err)

		e := r.endOf(id)
		require.Equal(r, v1.ErasureState_ERASURE_STATE_STOPPED, e.GetState())
		require.EqualValues(r, 3, e.GetErased())
		r.requireGone("a child")
		require.Equal(r, spared.GetId(), r.Next().GetId())
		r.Complete("q", l)
	})
}

func TestEraseTasks_startsOnceForAnID(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		req := ofTenant(ann)
		first := r.endOf(r.start(req))
		r.Add("q", specOf(ann))
		require.Equal(r, first.GetEndedAt().AsTime(), r.endOf(r.start(req)).GetEndedAt().AsTime())
		req.Filter.FairnessKey = "bob"
		_, err := r.EraseTasks(r.Ctx, req)
		require.Equal(r, reason.OperationExists, reason.Of(err))
		_, err = r.EraseTasks(r.Ctx, &v1.EraseTasksRequest{Namespace: "default", ErasureId: "typo", Filter: req.Filter, Queues: []string{"qq"}})
		require.Equal(r, reason.QueueNotFound, reason.Of(err))
	})
}
