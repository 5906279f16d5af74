package erasure_test

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ann is the tenant whom the tests erase.
const ann = "ann@example.com"

type rig struct{ *matchingtest.Fixture }

// withQueue runs a test with a queue "q", and then checks the rows of all queues.
func withQueue(t *testing.T, c *v1.QueueConfig, test func(rig)) {
	matchingtest.WithEnds(t, c, func(f *matchingtest.Fixture) {
		test(rig{f})
		time.Sleep(12 * time.Minute) // Timers, sweeps and expiries meet what the erasure has left.
		names, err := f.QueueNames(f.Ctx, "default", 100)
		require.NoError(t, err)
		for _, name := range names {
			f.RequireSound(name)
		}
	})
}

func specOf(tenant string) *v1.TaskSpec {
	s := matchingtest.Spec("the payload of " + tenant)
	s.FairnessKey = tenant
	s.Headers = map[string]string{"tenant": tenant}
	return s
}

func ofTenant(tenant string) *v1.EraseTasksRequest {
	return &v1.EraseTasksRequest{Filter: &v1.TaskFilter{FairnessKey: tenant}}
}

func (r rig) start(req *v1.EraseTasksRequest) string {
	r.Helper()
	req.Namespace = "default"
	req.ErasureId = cmp.Or(req.ErasureId, uuid.NewString())
	_, err := r.EraseTasks(r.Ctx, req)
	require.NoError(r, err)
	return req.ErasureId
}

func (r rig) get(id string) *v1.GetErasureResponse {
	r.Helper()
	resp, err := r.GetErasure(r.Ctx, &v1.GetErasureRequest{Namespace: "default", Id: id, IncludeObjects: true})
	require.NoError(r, err)
	return resp
}

func (r rig) endOf(id string) *v1.Erasure {
	r.Helper()
	for range 3000 {
		if e := r.get(id).GetErasure(); e.GetEndedAt() != nil {
			return e
		}
		time.Sleep(100 * time.Millisecond)
	}
	require.FailNow(r, "the erasure does not end", "%v", r.get(id))
	return nil
}

// erase checks that a dry run foretells the erasure.
func (r rig) erase(req *v1.EraseTasksRequest) *v1.Erasure {
	r.Helper()
	dry := proto.CloneOf(req)
	dry.DryRun = true
	preview := r.endOf(r.start(dry))
	e := r.endOf(r.start(req))
	require.Equal(r, v1.ErasureState_ERASURE_STATE_DONE, e.GetState())
	require.Equal(r, counts(preview), counts(e), "the dry run")
	require.Equal(r, preview.GetDigest(), e.GetDigest())
	return e
}

// counts returns those of the erased, the cancelled and the related tasks, and of the objects.
func counts(e *v1.Erasure) [4]int64 {
	return [4]int64{e.GetErased(), e.GetCancelled(), e.GetRelated(), e.GetObjects()}
}

func gaps(e *v1.Erasure) map[v1.ErasureGapReason]int64 {
	all := map[v1.ErasureGapReason]int64{}
	for _, gap := range e.GetGaps() {
		if gap.GetReason() != v1.ErasureGapReason_ERASURE_GAP_REASON_OUTSIDE {
			all[gap.GetReason()] += gap.GetCount()
		}
	}
	return all
}

func idsOf(e *v1.Erasure, reason v1.ErasureGapReason) (ids []string) {
	for _, gap := range e.GetGaps() {
		if gap.GetReason() == reason {
			ids = append(ids, gap.GetTaskIds()...)
		}
	}
	return ids
}

// spacesWith returns the spaces in which some row of the store has a text.
func (r rig) spacesWith(text string) (spaces []string) {
	r.Helper()
	for b := range shard.BucketID(r.Router.BucketCount()) {
		require.NoError(r, r.Router.View(r.Ctx, b+1, router.CallMR, func(v *storage.View) (err error) {
			for space := keyspace.Queues; space <= keyspace.Journals && err == nil; space++ {
				err = v.Scan(space, nil, nil, false, func(key, value []byte) bool {
					if bytes.Contains(key, []byte(text)) || bytes.Contains(value, []byte(text)) {
						spaces = append(spaces, fmt.Sprintf("%#x", uint8(space)))
					}
					return true
				})
			}
			return err
		}))
	}
	return slices.Compact(slices.Sorted(slices.Values(spaces)))
}

func (r rig) requireGone(text string) {
	r.Helper()
	require.Empty(r, r.spacesWith(text))
}

func (r rig) take(queue string) *v1.LeasedTask {
	r.Helper()
	tasks := r.Poll(queue, 1, time.Minute, 10*time.Second)
	require.Len(r, tasks, 1)
	return tasks[0]
}

func (r rig) complete(queue string, l *v1.LeasedTask, result string) {
	r.Helper()
	resp, err := r.CompleteTasks(r.Ctx, &v1.CompleteTasksRequest{Namespace: "default", Queue: queue,
		LeaseTokens: [][]byte{l.GetLeaseToken()}, Results: []*v1.Value{{Payload: []byte(result)}}})
	require.NoError(r, err)
	require.Nil(r, resp.GetResults()[0].GetError())
}

func (r rig) bury(queue string, l *v1.LeasedTask, why string) {
	r.FailTask(queue, &v1.FailTasksRequest_Failure{LeaseToken: l.GetLeaseToken(), NotRetryable: true, Error: why})
}

func (r rig) steps(s *v1.TaskSpec) []*v1.Step {
	r.Helper()
	resp, err := r.ListSteps(r.Ctx, &v1.ListStepsRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	require.NoError(r, err)
	return resp.GetSteps()
}
