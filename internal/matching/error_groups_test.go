package matching

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// failNew adds n tasks to queue q and fails each once. They become dead, or wait for an hour.
func (f *fixture) failNew(n int, dead bool, text func(i int) string) {
	f.Helper()
	for done := 0; done < n; {
		batch := min(n-done, 1000)
		f.add("q", plainSpecs(batch)...)
		for end := done + batch; done < end; {
			req := &v1.FailTasksRequest{Namespace: "default", Queue: "q"}
			for _, task := range f.poll("q", end-done, await.Limit, time.Hour) {
				req.Failures = append(req.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: text(done), NotRetryable: dead, RetryDelay: durationpb.New(time.Hour)})
				done++
			}
			_, err := f.FailTasks(f.ctx, req)
			require.NoError(f, err)
		}
	}
}

// failAgain fails the next task of queue q, which is ready again at once.
func (f *fixture) failAgain(text string) {
	f.Helper()
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.poll("q", 1, await.Limit, time.Hour)[0].GetLeaseToken(), Error: text, RetryDelay: durationpb.New(0)})
}

func (f *fixture) errorGroups(req *v1.ListErrorGroupsRequest) *v1.ListErrorGroupsResponse {
	f.Helper()
	req.Namespace, req.Queue = "default", "q"
	resp, err := f.ListErrorGroups(f.ctx, req)
	require.NoError(f, err)
	total := resp.GetHiddenTasks() + resp.GetOtherTasks()
	for _, g := range resp.GetGroups() {
		total += g.GetRetrying() + g.GetDead()
	}
	require.Equal(f, resp.GetTasks(), total)
	_, err = proto.Marshal(resp)
	require.NoError(f, err)
	return resp
}

func (f *fixture) markGroup(id string, action v1.UpdateErrorGroupRequest_Action) {
	f.Helper()
	_, err := f.UpdateErrorGroup(f.ctx, &v1.UpdateErrorGroupRequest{Namespace: "default", Queue: "q", Id: id, Action: action})
	require.NoError(f, err)
}

func refusedBy(i int) string { return fmt.Sprintf("dial tcp 10.0.0.%d:443: connection refused", i%3) }

func TestGetTask_showsTheLastTenAttemptsAlsoUnderAnotherOwner(t *testing.T) {
	store := newStore(t, "")
	f := newFixture(t, store, nil)
	id := f.add("q", spec("p"))[0].GetId()
	require.Empty(t, f.get("q", id).GetAttempts())
	long := strings.Repeat("é", 1000)
	for n := range 11 {
		f.failAgain(fmt.Sprint(n+1, long))
	}
	attempts := f.get("q", id).GetAttempts()
	require.Len(t, attempts, 10)
	require.Contains(t, attempts[8].GetError(), "[…]")
	require.Equal(t, "11"+long, attempts[9].GetError())

	f.poll("q", 1, await.Limit, time.Millisecond)
	// The expiry of a lease ends the waiting polls of its worker.
	var held []*v1.LeasedTask
	await.True(t, "the task is leased again", func() bool { held = f.poll("q", 1, await.Limit, time.Hour); return len(held) > 0 })
	require.NoError(t, f.Engine.Stop(f.ctx))
	f = newFixture(t, store, nil)
	attempts = f.get("q", id).GetAttempts()
	require.Len(t, attempts, 10)
	for i, a := range attempts {
		want := map[int]v1.Attempt_Outcome{8: v1.Attempt_OUTCOME_LEASE_EXPIRED, 9: v1.Attempt_OUTCOME_RUNNING}[i]
		if want == 0 {
			want = v1.Attempt_OUTCOME_FAILED
		}
		require.Equal(t, []any{int32(4 + i), want, "test"}, []any{a.GetNumber(), a.GetOutcome(), a.GetWorkerIdentity()})
		require.NotNil(t, a.GetStartedAt())
		require.Equal(t, i < 9, a.GetEndedAt() != nil)
	}
	f.complete("q", held...)
	require.Empty(t, f.get("q", id).GetAttempts())
}

func TestErrorGroups_countWhatTheirFilterLists(t *testing.T) {
	_, nodes := newCluster(t, 2, func(p routing.Partition) int { return int(p.Number) % 2 }, func(o *Options) { o.Partitions = 4 })
	f := nodes[1]
	f.failNew(30, false, refusedBy)
	f.failNew(12, true, refusedBy)
	f.failNew(5, true, func(int) string { return "" })
	// One is running again, and one is ready again. The others have had no failure, which is not the same as an empty error.
	f.add("q", spec("running again"))
	f.failAgain("user 1 is gone")
	f.poll("q", 1, await.Limit, time.Hour)
	f.add("q", spec("running"))
	f.poll("q", 1, await.Limit, time.Hour)
	f.add("q", spec("ready again"))
	f.failAgain("user 2 is gone")
	delayed := spec("delayed")
	delayed.Delay = durationpb.New(time.Hour)
	f.add("q", spec("ready"), delayed)

	var got []string
	for _, g := range f.errorGroups(&v1.ListErrorGroupsRequest{}).GetGroups() {
		got = append(got, fmt.Sprintf("%d %d %s", g.GetRetrying(), g.GetDead(), g.GetText()))
		tasks, _, _ := f.listAll(&v1.ListTasksRequest{Filter: &v1.TaskFilter{ErrorGroup: g.GetId()}, PageSize: 100})
		require.Len(t, tasks, int(g.GetRetrying()+g.GetDead()))
		require.Contains(t, listedIDs(tasks), g.GetSample().GetTaskId())
		require.Equal(t, "test", g.GetSample().GetWorkerIdentity())
	}
	require.Equal(t, []string{"30 12 dial tcp <address>: connection refused", "0 5 ", "2 0 user <number> is gone"}, got)

	dead := f.errorGroups(&v1.ListErrorGroupsRequest{Filter: inStates(v1.TaskState_TASK_STATE_DEAD), MaxGroups: 1})
	require.EqualValues(t, 5, dead.GetOtherTasks())
	require.EqualValues(t, 4, dead.GetGroups()[0].GetVaried()[0].GetTop()[0].GetTasks())
	require.False(t, dead.GetStoppedEarly())
}

func TestErrorGroups_manyDeadTasksDoNotHideOneThatIsRetried(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.failNew(1, false, func(int) string { return "still trying" })
	f.failNew(600, true, refusedBy)
	resp := f.errorGroups(&v1.ListErrorGroupsRequest{MaxTasks: 100})
	require.True(t, resp.GetStoppedEarly())
	require.Less(t, resp.GetTasks(), int64(200))
	require.Len(t, resp.GetGroups(), 2)
	require.EqualValues(t, 601, f.errorGroups(&v1.ListErrorGroupsRequest{}).GetTasks())
}

func TestErrorGroups_goQuietAndComeBack(t *testing.T) {
	var ahead atomic.Int64
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.setClocks = wallAhead(&ahead) })
	id := f.add("q", spec("p"))[0].GetId()
	f.failAgain("another error")
	f.failAgain(refusedBy(1))
	f.failAgain(refusedBy(2))
	group := func() *v1.ErrorGroup {
		return f.errorGroups(&v1.ListErrorGroupsRequest{IncludeHidden: true}).GetGroups()[0]
	}
	g, attempts := group(), f.get("q", id).GetAttempts()
	require.Equal(t, attempts[1].GetEndedAt().AsTime(), g.GetFirstAt().AsTime())
	require.Equal(t, attempts[2].GetEndedAt().AsTime(), g.GetNewestAt().AsTime())
	require.Equal(t, v1.ErrorStatus_ERROR_STATUS_FAILING, g.GetStatus())
	ahead.Add(int64(2 * time.Hour))
	require.Equal(t, v1.ErrorStatus_ERROR_STATUS_QUIET, group().GetStatus())

	for action, want := range map[v1.UpdateErrorGroupRequest_Action][2]v1.ErrorStatus{
		v1.UpdateErrorGroupRequest_ACTION_RESOLVE: {v1.ErrorStatus_ERROR_STATUS_RESOLVED, v1.ErrorStatus_ERROR_STATUS_FAILING},
		v1.UpdateErrorGroupRequest_ACTION_IGNORE:  {v1.ErrorStatus_ERROR_STATUS_IGNORED, v1.ErrorStatus_ERROR_STATUS_IGNORED},
	} {
		f.markGroup(g.GetId(), action)
		require.Equal(t, want[0], group().GetStatus())
		require.EqualValues(t, 1, f.errorGroups(&v1.ListErrorGroupsRequest{}).GetHiddenGroups())
		ahead.Add(int64(time.Minute))
		f.failAgain(refusedBy(3))
		require.Equal(t, want[1], group().GetStatus())
		require.Equal(t, action == v1.UpdateErrorGroupRequest_ACTION_RESOLVE, group().GetCameBack())
	}
}

func TestErrorGroups_marksAreBoundedAndLastAsLongAsTheirQueue(t *testing.T) {
	store := newStore(t, "")
	f := newFixture(t, store, nil)
	f.failNew(1, true, refusedBy)
	f.markGroup(errorgroup.Parse(refusedBy(0)).ID(), v1.UpdateErrorGroupRequest_ACTION_IGNORE)
	for i := range api.MaxErrorMarks + 5 {
		f.markGroup(fmt.Sprintf("%012x", i), v1.UpdateErrorGroupRequest_ACTION_RESOLVE)
	}
	_, err := f.UpdateQueue(f.ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{MaxAttempts: 3}})
	require.NoError(t, err)
	require.NoError(t, f.Engine.Stop(f.ctx))
	f = newFixture(t, store, nil)
	row, err := f.GetRow(f.ctx, "default", "q")
	require.NoError(t, err)
	require.Len(t, row.GetErrorMarks(), api.MaxErrorMarks)
	require.EqualValues(t, 1, f.errorGroups(&v1.ListErrorGroupsRequest{}).GetHiddenGroups())

	_, err = f.DeleteQueue(f.ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
	require.NoError(t, err)
	f.failNew(1, true, refusedBy)
	require.Len(t, f.errorGroups(&v1.ListErrorGroupsRequest{}).GetGroups(), 1)
}

// BenchmarkListErrorGroups counts as many tasks as a call does by default, with its rests.
func BenchmarkListErrorGroups(b *testing.B) {
	f := newFixture(b, newStore(b, b.TempDir()), nil)
	f.ctx = b.Context()
	f.failNew(api.DefaultGroupedTasks/2, true, refusedBy)
	f.failNew(api.DefaultGroupedTasks/2, false, refusedBy)
	for b.Loop() {
		require.EqualValues(b, api.DefaultGroupedTasks, f.errorGroups(&v1.ListErrorGroupsRequest{}).GetTasks())
	}
}
