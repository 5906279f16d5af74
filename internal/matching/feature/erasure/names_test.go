package erasure_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func withWindow(tenant string) *v1.TaskSpec {
	s := specOf(tenant)
	s.Key = "key of " + tenant
	s.Unique = &v1.Unique{Value: "name of " + tenant, Window: durationpb.New(24 * time.Hour)}
	return s
}

func TestErasure_takesOrReportsTheWindowOfAForgottenTask(t *testing.T) {
	for name, selection := range map[string]func(*v1.TaskSpec) *v1.EraseTasksRequest{
		"by key": func(s *v1.TaskSpec) *v1.EraseTasksRequest {
			return &v1.EraseTasksRequest{Filter: &v1.TaskFilter{Key: s.GetKey()}}
		},
		"by ID": func(s *v1.TaskSpec) *v1.EraseTasksRequest { return &v1.EraseTasksRequest{Ids: []string{s.GetId()}} },
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, &v1.QueueConfig{Partitions: 1}, func(r rig) {
				other, s := withWindow("bob"), withWindow(ann)
				for _, spec := range []*v1.TaskSpec{other, s} {
					r.Add("q", spec)
					r.Complete("q", r.Next())
				}
				time.Sleep(time.Hour)

				unknown := idsOf(r.erase(ofTenant(ann)), v1.ErasureGapReason_ERASURE_GAP_REASON_NOT_KEPT)
				require.ElementsMatch(r, []string{other.GetId(), s.GetId()}, unknown)
				e := r.erase(selection(s))
				require.EqualValues(r, 1, e.GetErased())
				require.Empty(r, gaps(e))
				r.requireGone(ann)
				r.Add("q", withWindow("bob"))
				r.RequireNothingStarts()
			})
		})
	}
}

func TestErasure_takesTheWindowOfATaskThatWasCancelledWithoutHistory(t *testing.T) {
	withQueue(t, &v1.QueueConfig{Partitions: 1}, func(r rig) {
		s := withWindow(ann)
		r.Add("q", s)
		r.Cancel(s)
		require.Empty(r, gaps(r.erase(ofTenant(ann))))
		r.requireGone(ann)
	})
}

func TestPurge_leavesOnlyTheIDs(t *testing.T) {
	for name, purge := range map[string]func(r rig){
		"as a call": func(r rig) { r.Purge("q") },
		"as an operation": func(r rig) {
			r.EndOf(r.StartUpdate(&matchingtest.TaskUpdate{Filter: &v1.TaskFilter{Kinds: []string{specOf(ann).GetKind()}}, Action: v1.TaskAction_TASK_ACTION_DROP, Purge: new(true)}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withQueue(t, matchingtest.Keeping(1), func(r rig) {
				r.CreateWith("children", matchingtest.Keeping(1))
				s, child := withWindow(ann), specOf("bob")
				s.FairnessKey = ""
				r.Add("q", s)
				l := r.Next()
				r.WriteLog(l, "", 0, ann)
				r.Record(l, &matchingtest.StepRecord{Name: "first", Value: &v1.Value{Payload: []byte(ann)}})
				r.SuspendForAnHour(l, matchingtest.GatherStep("children", child))
				time.Sleep(time.Second)

				purge(r)
				time.Sleep(2 * time.Second)
				require.Equal(r, v1.TaskState_TASK_STATE_CANCELLED, r.Get("children", child.GetId()).GetState())
				r.requireGone("name of " + ann)
				require.Empty(r, r.steps(s))
			})
		})
	}
}

func TestErasure_reportsALeaseThatAnEarlierOneHasLeft(t *testing.T) {
	withQueue(t, matchingtest.Keeping(1), func(r rig) {
		r.Add("q", withWindow(ann))
		l := r.Next()
		for range 2 {
			require.Equal(r, map[v1.ErasureGapReason]int64{v1.ErasureGapReason_ERASURE_GAP_REASON_STILL_RUNNING: 1}, gaps(r.erase(ofTenant(ann))))
		}
		r.Complete("q", l)
		require.Empty(r, gaps(r.erase(ofTenant(ann))))
		r.requireGone(ann)
	})
}

func TestErasure_takesTheKeyOfAParentFromItsDependents(t *testing.T) {
	for state, sizes := range map[string][]int{"ready": {900}, "leased": {0, 2000}, "retrying": {900}, "suspended": {0}, "dead": {2000}, "cancelled": {0, 900, 2000}} {
		for _, size := range sizes {
			t.Run(fmt.Sprint(state, "/", size), func(t *testing.T) {
				withQueue(t, matchingtest.Keeping(1), func(r rig) {
					parent, dependent := withWindow(ann), specOf("bob")
					r.Add("q", parent)
					r.complete("q", r.Next(), "done")
					dependent.Payload = append(dependent.Payload, make([]byte, size)...)
					dependent.After = []*v1.TaskRef{{Id: parent.GetId(), Key: parent.GetKey()}}
					lives[state](r, dependent, "a text of bob")
					before := r.State(dependent)

					require.EqualValues(r, 1, r.erase(ofTenant(ann)).GetErased())
					r.requireGone(ann)
					task := r.Get("q", dependent.GetId())
					require.Equal(r, before, task.GetState())
					require.Equal(r, dependent.GetPayload(), task.GetPayload())
				})
			})
		}
	}
}
