package erasure_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestErasure_reportsTheChildrenOfACallerThatIsNotKept(t *testing.T) {
	for name, config := range map[string]*v1.QueueConfig{"with history": matchingtest.Keeping(1), "without": {Partitions: 1}} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, config, func(r rig) {
				r.CreateWith("children", matchingtest.Keeping(1))
				unmarked := matchingtest.Spec("a child")
				r.Waiting(specOf("bob"), matchingtest.GatherStep("children", unmarked, specOf("bob")))
				r.complete("children", r.take("children"), "done")
				r.complete("children", r.take("children"), "done")
				r.Complete("q", r.Next())
				time.Sleep(20 * time.Minute)

				var want []string
				if config.GetKeepCompleted() == nil {
					want = []string{unmarked.GetId()}
				}
				e := r.erase(ofTenant(ann))
				require.Zero(r, e.GetErased())
				require.Equal(r, want, idsOf(e, v1.ErasureGapReason_ERASURE_GAP_REASON_ORPHANED))
			})
		})
	}
}

func TestErasure_takesOrReportsWhatACallerHasOfAForgottenChild(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		r.CreateWith("children", &v1.QueueConfig{Partitions: 1, KeepCompleted: durationpb.New(time.Minute), KeepResult: durationpb.New(time.Minute)})
		child := specOf(ann)
		parent := r.Waiting(specOf("bob"), matchingtest.GatherStep("children", child))
		r.complete("children", r.take("children"), ann)
		r.complete("q", r.Next(), "done")
		require.Empty(r, gaps(r.erase(ofTenant("carl"))))
		time.Sleep(20 * time.Minute)

		require.Equal(r, []string{parent.GetId()}, idsOf(r.erase(ofTenant(ann)), v1.ErasureGapReason_ERASURE_GAP_REASON_GATHERED))
		require.EqualValues(r, 1, r.erase(&v1.EraseTasksRequest{Ids: []string{child.GetId()}}).GetErased())
		r.requireGone(ann)
		require.Empty(r, gaps(r.erase(ofTenant(ann))))
	})
}

func TestErasure_takesTheKeyOfAPurgedParentFromItsDependent(t *testing.T) {
	withQueue(t, matchingtest.Keeping(4), func(r rig) {
		parent, other, dependent := withWindow(ann), withWindow("bob"), specOf("bob")
		r.Add("parents", parent)
		r.Add("q", other)
		dependent.After = []*v1.TaskRef{{Id: parent.GetId(), Queue: "parents", Key: parent.GetKey()}, {Id: other.GetId(), Key: other.GetKey()}}
		r.Add("q", dependent)
		r.Purge("parents")
		time.Sleep(time.Hour)
		r.erase(ofTenant(ann))
		r.requireGone(ann)
	})
}

func TestErasure_ofTheHistorySparesOtherRetentionsAndLeavesAnExpiredResult(t *testing.T) {
	withQueue(t, briefResults(), func(r rig) {
		plain, own, ownResult := specOf(ann), specOf("bob"), specOf("bob")
		own.KeepCompleted, ownResult.KeepResult = durationpb.New(time.Hour), durationpb.New(time.Hour)
		for _, s := range []*v1.TaskSpec{plain, own, ownResult} {
			r.Add("q", s)
			r.complete("q", r.Next(), "result")
		}
		ended := r.Get("q", plain.GetId()).GetCompletedAt().AsTime()
		time.Sleep(time.Second)
		e := r.erase(oldHistory())
		require.Equal(r, []string{own.GetId(), ownResult.GetId()}, idsOf(e, v1.ErasureGapReason_ERASURE_GAP_REASON_NEEDED))
		r.requireGone(ann)
		results, _ := r.AwaitLater(&v1.AwaitTasksRequest{}, plain)()
		require.Equal(r, ended, results[0].GetTask().GetCompletedAt().AsTime())
		require.Equal(r, v1.ResultState_RESULT_STATE_EXPIRED, results[0].GetTask().GetResultState())
	})
}

// briefResults keeps tasks whole, but not their results.
func briefResults() *v1.QueueConfig {
	config := matchingtest.Keeping(1)
	config.KeepResult = durationpb.New(time.Millisecond)
	return config
}

func oldHistory() *v1.EraseTasksRequest {
	return &v1.EraseTasksRequest{HistoryOnly: true, Filter: &v1.TaskFilter{AddedBefore: timestamppb.Now()}}
}

func TestErasure_ofTheHistoryChangesNoOtherTask(t *testing.T) {
	withQueue(t, briefResults(), func(r rig) {
		r.CreateWith("children", briefResults())
		done, running := specOf(ann), specOf("bob")
		parent := r.Waiting(specOf("bob"), matchingtest.GatherStep("children", done, running))
		r.complete("children", r.take("children"), "the first result")
		windowed := withWindow("carl")
		r.Add("q", windowed)
		r.complete("q", r.Next(), "the result of carl")
		late := specOf("dora")
		r.Add("q", late)
		lateLease := r.Next()
		time.Sleep(time.Second)
		req := oldHistory()
		time.Sleep(time.Second)
		r.complete("q", lateLease, "done")

		e := r.erase(req)
		require.Equal(r, [4]int64{2}, counts(e))
		require.Empty(r, gaps(e))
		r.requireGone(ann)
		r.requireGone("the result of carl")
		require.Equal(r, v1.TaskState_TASK_STATE_COMPLETED, r.State(windowed))
		require.Equal(r, late.GetPayload(), r.Get("q", late.GetId()).GetPayload())
		r.Add("q", withWindow("carl"))
		r.RequireNothingStarts()
		r.complete("children", r.take("children"), "the second result")
		require.Equal(r, parent.GetId(), r.Next().GetId())
		require.Equal(r, v1.StepState_STEP_STATE_COMPLETED, r.steps(parent)[0].GetState())
	})
}

func TestErasure_ofTheHistoryLeavesAResultUntilItsDependentHasEnded(t *testing.T) {
	withQueue(t, briefResults(), func(r rig) {
		parent := specOf(ann)
		r.Add("q", parent)
		r.Add("q", matchingtest.After(specOf("bob"), parent))
		r.complete("q", r.Next(), ann)
		time.Sleep(time.Second)
		req := oldHistory()
		require.Equal(r, []string{parent.GetId()}, idsOf(r.erase(req), v1.ErasureGapReason_ERASURE_GAP_REASON_NEEDED))

		r.Complete("q", r.Next())
		req.ErasureId = ""
		require.EqualValues(r, 1, r.erase(req).GetErased())
		r.requireGone(ann)
	})
}
