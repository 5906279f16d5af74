package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// storedCause reports whether a task in a root partition has a cause in its body or its dead row.
func (f *fixture) storedCause(queue, id string) (recorded bool) {
	task, err := apierr.ParseUUID(id)
	require.NoError(f, err)
	recorded, err = views.Stored(f.ctx, f.Queues, routing.Root("default", queue), func(v *storage.View, uid uint64) (bool, error) {
		found, _, err := rows.FindTask(v, uid, task)
		return found.Cause.Kind != 0 || found.Body.Extensions != "", err
	})
	require.NoError(f, err)
	return recorded
}

func TestDeath_hasItsCauseAtEveryLevel_butStoresItOnlyFromTheNewOne(t *testing.T) {
	for _, level := range []feature.Level{feature.Base, feature.ExtensibleRows} {
		inBubble(t, func(t *testing.T) {
			gate, typed := &feature.Gate{}, level > feature.Base
			gate.Raise(level)
			f := timelessFixture(t, Options{Router: newStore(t, ""), Level: gate, Partitions: 1})
			parent, child, imitator := spec("parent"), spec("child"), spec("imitator")
			child.After = []*v1.TaskRef{{Queue: "parents", Id: parent.Id}}
			f.add("parents", parent)
			f.add("from", child, imitator)
			f.fail("from", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("from", 1, time.Second, time.Minute)[0].GetLeaseToken(), NotRetryable: true,
				Error: fmt.Sprintf(`%s: task %s of queue "parents" is dead`, api.DependencyFailed, parent.Id)})
			_, err := f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "parents", Id: parent.Id})
			require.NoError(t, err)

			requireDeathsIn := func(queue string) {
				time.Sleep(10 * time.Second)
				d := f.get(queue, child.Id).GetDeath()
				require.Equal(t, []any{"from", v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED, int32(0), "parents", parent.Id},
					[]any{d.GetQueue(), d.GetCause(), d.GetAttempts(), d.GetDependency().GetQueue(), d.GetDependency().GetId()})
				d = f.get(queue, imitator.Id).GetDeath()
				require.Equal(t, []any{"from", v1.DeathCause_DEATH_CAUSE_FAILED, int32(1)}, []any{d.GetQueue(), d.GetCause(), d.GetAttempts()})
				require.Nil(t, d.GetDependency())
				require.Equal(t, []bool{typed, typed}, []bool{f.storedCause(queue, child.Id), f.storedCause(queue, imitator.Id)})
				f.requireSound(queue)
			}
			requireDeathsIn("from")
			f.update("from", &v1.QueueConfig{DeadLetterQueue: "q"}, "dead_letter_queue")
			requireDeathsIn("q")

			f.addSpecs(3, nil)
			purged, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q", KeepDeadLetters: true})
			require.NoError(t, err)
			require.Equal(t, []int64{3, 2}, []int64{purged.GetPurged(), purged.GetKeptDeadLetters()})

			op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "parents"}))
			require.Nil(t, f.get("parents", imitator.Id).GetDeath())
			require.False(t, f.storedCause("parents", imitator.Id))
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
	toExplain(t, nil, func(f *fixture) {
		f.createWith("to", &v1.QueueConfig{})
		parent := f.kill("to", 1)[0]
		child := spec("")
		child.After = []*v1.TaskRef{{Queue: "to", Id: parent}}
		require.Nil(f, f.add("q", child)[0].GetError())
		time.Sleep(5 * time.Second)
		require.Equal(f, v1.TaskState_TASK_STATE_DEAD, f.get("q", child.GetId()).GetState())
		op := f.endOf(f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "to", All: true}))
		require.Equal(f, v1.Skip_REASON_LINKED, op.GetSkips()[0].GetReason())
	})
}

func TestMoveSources_keepARunningMoveAmongTheLatest(t *testing.T) {
	toExplain(t, nil, func(f *fixture) {
		f.createWith("to", &v1.QueueConfig{})
		f.addSome("q", 100)
		f.startUpdate(&taskUpdate{Action: doMove, ToQueue: "to", All: true, RateLimit: 1})
		for _, from := range []string{"a", "b", "c", "d"} {
			f.addSome(from, 1)
			_, err := f.UpdateTasks(f.ctx, &taskUpdate{Namespace: "default", Queue: from, OperationId: from, Action: doMove, ToQueue: "to", All: true})
			require.NoError(f, err)
			time.Sleep(2 * time.Second)
		}
		row, err := f.GetRow(f.ctx, "default", "to")
		require.NoError(f, err)
		require.Contains(f, queuerow.LatestMoveSources(row), "q")
	})
}
