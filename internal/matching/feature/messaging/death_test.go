package messaging_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// storedCause reports whether a task in a root partition has a cause in its body or its dead row.
func storedCause(f *matchingtest.Fixture, queue, id string) (recorded bool) {
	task, err := apierr.ParseUUID(id)
	require.NoError(f, err)
	recorded, err = views.Stored(f.Ctx, f.Queues, routing.Root("default", queue), func(v *storage.View, uid uint64) (bool, error) {
		found, _, err := rows.FindTask(v, uid, task)
		return found.Cause.Kind != 0 || found.Body.Extensions != "", err
	})
	require.NoError(f, err)
	return recorded
}

func TestDeath_hasItsCauseAtEveryLevel_butStoresItOnlyFromTheNewOne(t *testing.T) {
	for _, level := range []feature.Level{feature.Base, feature.ExtensibleRows} {
		matchingtest.InBubble(t, func(t *testing.T) {
			gate, typed := &feature.Gate{}, level > feature.Base
			gate.Raise(level)
			f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Level: gate, Partitions: 1})
			parent, child, imitator := matchingtest.Spec("parent"), matchingtest.Spec("child"), matchingtest.Spec("imitator")
			child.After = []*v1.TaskRef{{Queue: "parents", Id: parent.Id}}
			f.Add("parents", parent)
			f.Add("from", child, imitator)
			f.FailTask("from", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("from", 1, time.Second, time.Minute)[0].GetLeaseToken(), NotRetryable: true,
				Error: fmt.Sprintf(`%s: task %s of queue "parents" is dead`, api.DependencyFailed, parent.Id)})
			_, err := f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "parents", Id: parent.Id})
			require.NoError(t, err)

			requireDeathsIn := func(queue string) {
				time.Sleep(10 * time.Second)
				d := f.Get(queue, child.Id).GetDeath()
				require.Equal(t, []any{"from", v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED, int32(0), "parents", parent.Id},
					[]any{d.GetQueue(), d.GetCause(), d.GetAttempts(), d.GetDependency().GetQueue(), d.GetDependency().GetId()})
				d = f.Get(queue, imitator.Id).GetDeath()
				require.Equal(t, []any{"from", v1.DeathCause_DEATH_CAUSE_FAILED, int32(1)}, []any{d.GetQueue(), d.GetCause(), d.GetAttempts()})
				require.Nil(t, d.GetDependency())
				require.Equal(t, []bool{typed, typed}, []bool{storedCause(f, queue, child.Id), storedCause(f, queue, imitator.Id)})
				f.RequireSound(queue)
			}
			requireDeathsIn("from")
			f.Update("from", &v1.QueueConfig{DeadLetterQueue: "q"}, "dead_letter_queue")
			requireDeathsIn("q")

			f.AddSpecs(3, nil)
			purged, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q", KeepDeadLetters: true})
			require.NoError(t, err)
			require.Equal(t, []int64{3, 2}, []int64{purged.GetPurged(), purged.GetKeptDeadLetters()})

			op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "parents"}))
			require.Nil(t, f.Get("parents", imitator.Id).GetDeath())
			require.False(t, storedCause(f, "parents", imitator.Id))
			require.Len(t, op.GetSkips(), 1)
			want, skip := v1.Skip_REASON_UNSPECIFIED, op.GetSkips()[0]
			if typed {
				want = v1.Skip_REASON_DEPENDENCY_FAILED
			}
			require.Equal(t, []any{int64(1), int64(1), want}, []any{op.GetChanged(), skip.GetCount(), skip.GetReason()})
			require.NotEmpty(t, skip.GetDescription())
		})
	}
}

func TestMove_ofAFailedDependent_namesTheLinkToItsDeadParentFirst(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.CreateWith("to", &v1.QueueConfig{})
		parent := f.Kill("to", 1)[0]
		child := matchingtest.Spec("")
		child.After = []*v1.TaskRef{{Queue: "to", Id: parent}}
		require.Nil(f, f.Add("q", child)[0].GetError())
		time.Sleep(5 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.Get("q", child.GetId()).GetState())
		op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "to", All: true}))
		require.Equal(f, v1.Skip_REASON_LINKED, op.GetSkips()[0].GetReason())
	})
}

func TestMoveSources_keepARunningMoveAmongTheLatest(t *testing.T) {
	matchingtest.ToExplain(t, nil, func(f *matchingtest.Fixture) {
		f.CreateWith("to", &v1.QueueConfig{})
		f.AddSome("q", 100)
		f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoMove, ToQueue: "to", All: true, RateLimit: 1})
		for _, from := range []string{"a", "b", "c", "d"} {
			f.AddSome(from, 1)
			_, err := f.UpdateTasks(f.Ctx, &matchingtest.TaskUpdate{Namespace: "default", Queue: from, OperationId: from, Action: matchingtest.DoMove, ToQueue: "to", All: true})
			require.NoError(f, err)
			time.Sleep(2 * time.Second)
		}
		row, err := f.GetRow(f.Ctx, "default", "to")
		require.NoError(f, err)
		require.Contains(f, queuerow.LatestMoveSources(row), "q")
	})
}
