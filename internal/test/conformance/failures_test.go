package conformance

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var mourned = &switchyard.FailureHandler{Kind: "mourn"}

// mourning is the result of the kind "mourn".
type mourning struct {
	Input                          object
	ID, Kind, Cause, Type, Message string
}

// find returns the tasks of a kind, or of any, that are in a state.
func (s *scene) find(state switchyard.TaskState, kinds ...string) (ids []string) {
	s.Helper()
	for task, err := range s.client.Tasks(s.Context(), queue, switchyard.TaskFilter{States: []switchyard.TaskState{state}, Kinds: kinds}, switchyard.ListOptions{}) {
		require.NoError(s, err)
		ids = append(ids, task.ID)
	}
	return ids
}

// mournings waits until n failure handlers have completed, and returns their results by the failed task.
func (s *scene) mournings(n int) map[string]mourning {
	s.Helper()
	var ids []string
	await.True(s, "the failure handlers have run", func() bool { ids = s.find(switchyard.TaskCompleted, "mourn"); return len(ids) >= n })
	require.Len(s, ids, n)
	all := map[string]mourning{}
	for _, id := range ids {
		var m mourning
		require.NoError(s, s.get(id).Result.Decode(&m))
		all[m.ID] = m
	}
	return all
}

func TestFailureHandler_getsTheInputAndTheErrorOfEachKindOfDeath(t *testing.T) {
	each(t, func(s *scene) {
		expired := s.add("nobody", object{"value": "late"}, switchyard.Task{JSON: true, OnFailure: mourned, TTL: time.Millisecond})
		input := object{"type": "Declined", "message": "no funds"}
		failed := s.adapter(settings{}).add(task{Kind: "fail", Payload: input, OnFailure: "mourn"})
		orphan := s.add("echo", object{"value": "next"}, switchyard.Task{JSON: true, OnFailure: mourned, After: []switchyard.TaskRef{{ID: failed}}})
		slow := s.add("sleep", object{"seconds": 3600}, switchyard.Task{JSON: true, OnFailure: mourned, Timeout: time.Second, MaxAttempts: 1})
		s.worker(settings{})

		got := s.mournings(4)
		require.Equal(s, mourning{input, failed, "fail", "failed", "Declined", "no funds"}, got[failed])
		require.Equal(s, []any{"expired", "late"}, []any{got[expired].Cause, got[expired].Input["value"]})
		require.Equal(s, []any{"dependency_failed", "next"}, []any{got[orphan].Cause, got[orphan].Input["value"]})
		require.Equal(s, "Timeout", got[slow].Type)
	})
}

func TestWorker_goesOnWhileItsHandlersHang(t *testing.T) {
	each(t, func(s *scene) {
		hung := s.add("poison", object{"how": "hang"}, switchyard.Task{JSON: true, Timeout: time.Second, MaxAttempts: 2})
		s.worker(settings{slots: 1, killAfter: 1})
		require.Equal(s, "Timeout", s.ends(hung, switchyard.TaskDead, 2).Failure.Type)
		s.ends(s.add("echo", object{"value": 1}), switchyard.TaskCompleted, 1)
	})
}

func TestWorker_runsTheSubtasksThatAllItsHandlersWaitFor(t *testing.T) {
	each(t, func(s *scene) {
		var ids []string
		for i := range 4 {
			ids = append(ids, s.add("nest", object{"value": i}))
		}
		s.worker(settings{slots: 2})
		for i, id := range ids {
			require.JSONEq(s, fmt.Sprint(i), string(s.ends(id, switchyard.TaskCompleted, 1).Result.Data))
		}
	})
}

func TestWorker_runsTheTasksOfAKilledWorkerSideBySide(t *testing.T) {
	each(t, func(s *scene) {
		payload, open := s.gate()
		var ids []string
		for range 4 {
			ids = append(ids, s.add("wait", payload, switchyard.Task{JSON: true, LeaseTime: 5 * time.Second, MaxAttempts: 25}))
		}
		first := s.worker(settings{})
		for _, id := range ids {
			s.running(id)
		}
		first.Kill()
		s.worker(settings{})
		for _, id := range ids {
			s.until(id, "runs again", func(task *switchyard.TaskInfo) bool { return task.Attempt > 1 && task.Progress != nil })
		}
		open()
		for _, id := range ids {
			require.Equal(s, switchyard.TaskCompleted, s.ended(id).State)
		}
	})
}

func TestFanIn_getsAllResultsOrAnError(t *testing.T) {
	each(t, func(s *scene) {
		parents := []switchyard.TaskRef{{ID: s.add("echo", object{"value": "a"})}, {ID: s.add("echo", object{"value": "b"})}}
		listed := s.add("gather", object{}, switchyard.Task{JSON: true, After: parents})
		final := s.add("gather", object{}, switchyard.Task{JSON: true, BatchSize: 1, MaxAttempts: 1})
		s.add("echo", object{"value": "c"}, switchyard.Task{JSON: true, Batch: switchyard.TaskRef{ID: final}})
		s.worker(settings{})
		require.JSONEq(s, `["a", "b"]`, string(s.ends(listed, switchyard.TaskCompleted, 1).Result.Data))
		s.ends(final, switchyard.TaskDead, 1)
	})
}

func TestHold_keepsBackAFairnessKeyOrTheQueueUntilItIsResumed(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(settings{})
		tenant := func(name string) switchyard.Task { return switchyard.Task{JSON: true, FairnessKey: name} }
		snoozed := func(task *switchyard.TaskInfo) bool { return task.State == switchyard.TaskDelayed }
		s.until(s.add("hold", object{"retry_after": "3600", "key": true}, tenant("a")), "is snoozed", snoozed)
		held := s.add("echo", object{"value": 1}, tenant("a"))
		s.ends(s.add("echo", object{"value": 2}, tenant("b")), switchyard.TaskCompleted, 1)
		s.is(held, switchyard.TaskReady, 0)

		until := time.Now().Add(time.Hour)
		s.until(s.add("hold", object{"retry_after": until.UTC().Format(http.TimeFormat), "key": false}), "is snoozed", snoozed)
		holds := s.describe().Queue.Holds
		require.Len(s, holds, 2)
		require.Equal(s, []*string{new("a"), nil}, []*string{holds[0].FairnessKey, holds[1].FairnessKey})
		for _, h := range holds {
			require.WithinDuration(s, until, h.Until, 10*time.Minute)
		}
		_, err := s.client.Queues().Resume(s.Context(), queue)
		require.NoError(s, err)
		s.ends(held, switchyard.TaskCompleted, 1)
	})
}
