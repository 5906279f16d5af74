package explain_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// failNew adds n tasks to queue q and fails each once. They become dead, or wait for an hour.
func failNew(f *matchingtest.Fixture, n int, dead bool, text func(i int) string) {
	f.Helper()
	for done := 0; done < n; {
		batch := min(n-done, 1000)
		f.Add("q", matchingtest.PlainSpecs(batch)...)
		for end := done + batch; done < end; {
			req := &v1.FailTasksRequest{Namespace: "default", Queue: "q"}
			for _, task := range f.Poll("q", end-done, await.Limit, time.Hour) {
				req.Failures = append(req.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: text(done), NotRetryable: dead, RetryDelay: durationpb.New(time.Hour)})
				done++
			}
			_, err := f.FailTasks(f.Ctx, req)
			require.NoError(f, err)
		}
	}
}

// failAgain fails the next task of queue q, which is ready again at once.
func failAgain(f *matchingtest.Fixture, text string) {
	f.Helper()
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: f.Poll("q", 1, await.Limit, time.Hour)[0].GetLeaseToken(), Error: text, RetryDelay: durationpb.New(0)})
}

func markGroup(f *matchingtest.Fixture, id string, action v1.UpdateErrorGroupRequest_Action) {
	f.Helper()
	_, err := f.UpdateErrorGroup(f.Ctx, &v1.UpdateErrorGroupRequest{Namespace: "default", Queue: "q", Id: id, Action: action})
	require.NoError(f, err)
}

func refusedBy(i int) string { return fmt.Sprintf("dial tcp 10.0.0.%d:443: connection refused", i%3) }

func TestGetTask_showsTheLastTenAttemptsAlsoUnderAnotherOwner(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	id := f.Add("q", matchingtest.Spec("p"))[0].GetId()
	require.Empty(t, f.Get("q", id).GetAttempts())
	long := strings.Repeat("é", 1000)
	for n := range 11 {
		failAgain(f, fmt.Sprint(n+1, long))
	}
	attempts := f.Get("q", id).GetAttempts()
	require.Len(t, attempts, 10)
	require.Contains(t, attempts[8].GetError(), "[…]")
	require.Equal(t, "11"+long, attempts[9].GetError())

	f.Poll("q", 1, await.Limit, time.Millisecond)
	// The expiry of a lease ends the waiting polls of its worker.
	var held []*v1.LeasedTask
	await.True(t, "the task is leased again", func() bool { held = f.Poll("q", 1, await.Limit, time.Hour); return len(held) > 0 })
	require.NoError(t, f.Engine.Stop(f.Ctx))
	f = matchingtest.NewFixture(t, store, nil)
	attempts = f.Get("q", id).GetAttempts()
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
	f.Complete("q", held...)
	require.Empty(t, f.Get("q", id).GetAttempts())
}

func TestErrorGroups_countWhatTheirFilterLists(t *testing.T) {
	_, nodes := matchingtest.NewCluster(t, 2, func(p routing.Partition) int { return int(p.Number) % 2 }, func(o *matching.Options) { o.Partitions = 4 })
	f := nodes[1]
	failNew(f, 30, false, refusedBy)
	failNew(f, 12, true, refusedBy)
	failNew(f, 5, true, func(int) string { return "" })
	// One is running again, and one is ready again. The others have had no failure, which is not the same as an empty error.
	f.Add("q", matchingtest.Spec("running again"))
	failAgain(f, "user 1 is gone")
	f.Poll("q", 1, await.Limit, time.Hour)
	f.Add("q", matchingtest.Spec("running"))
	f.Poll("q", 1, await.Limit, time.Hour)
	f.Add("q", matchingtest.Spec("ready again"))
	failAgain(f, "user 2 is gone")
	delayed := matchingtest.Spec("delayed")
	delayed.Delay = durationpb.New(time.Hour)
	f.Add("q", matchingtest.Spec("ready"), delayed)

	var got []string
	for _, g := range f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetGroups() {
		got = append(got, fmt.Sprintf("%d %d %s", g.GetRetrying(), g.GetDead(), g.GetText()))
		tasks, _, _ := f.ListAll(&v1.ListTasksRequest{Filter: &v1.TaskFilter{ErrorGroup: g.GetId()}, PageSize: 100})
		require.Len(t, tasks, int(g.GetRetrying()+g.GetDead()))
		require.Contains(t, matchingtest.ListedIDs(tasks), g.GetSample().GetTaskId())
		require.Equal(t, "test", g.GetSample().GetWorkerIdentity())
	}
	require.Equal(t, []string{"30 12 dial tcp <address>: connection refused", "0 5 ", "2 0 user <number> is gone"}, got)

	dead := f.ErrorGroups(&v1.ListErrorGroupsRequest{Filter: matchingtest.InStates(v1.TaskState_TASK_STATE_DEAD), MaxGroups: 1})
	require.EqualValues(t, 5, dead.GetOtherTasks())
	require.EqualValues(t, 4, dead.GetGroups()[0].GetVaried()[0].GetTop()[0].GetTasks())
	require.False(t, dead.GetStoppedEarly())
}

func TestErrorGroups_manyDeadTasksDoNotHideOneThatIsRetried(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	failNew(f, 1, false, func(int) string { return "still trying" })
	failNew(f, 600, true, refusedBy)
	resp := f.ErrorGroups(&v1.ListErrorGroupsRequest{MaxTasks: 100})
	require.True(t, resp.GetStoppedEarly())
	require.Less(t, resp.GetTasks(), int64(200))
	require.Len(t, resp.GetGroups(), 2)
	require.EqualValues(t, 601, f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetTasks())
}

func TestErrorGroups_goQuietAndComeBack(t *testing.T) {
	var ahead atomic.Int64
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.SetClocks = matchingtest.WallAhead(&ahead) })
	id := f.Add("q", matchingtest.Spec("p"))[0].GetId()
	failAgain(f, "another error")
	failAgain(f, refusedBy(1))
	failAgain(f, refusedBy(2))
	group := func() *v1.ErrorGroup {
		return f.ErrorGroups(&v1.ListErrorGroupsRequest{IncludeHidden: true}).GetGroups()[0]
	}
	g, attempts := group(), f.Get("q", id).GetAttempts()
	require.Equal(t, attempts[1].GetEndedAt().AsTime(), g.GetFirstAt().AsTime())
	require.Equal(t, attempts[2].GetEndedAt().AsTime(), g.GetNewestAt().AsTime())
	require.Equal(t, v1.ErrorStatus_ERROR_STATUS_FAILING, g.GetStatus())
	ahead.Add(int64(2 * time.Hour))
	require.Equal(t, v1.ErrorStatus_ERROR_STATUS_QUIET, group().GetStatus())

	for action, want := range map[v1.UpdateErrorGroupRequest_Action][2]v1.ErrorStatus{
		v1.UpdateErrorGroupRequest_ACTION_RESOLVE: {v1.ErrorStatus_ERROR_STATUS_RESOLVED, v1.ErrorStatus_ERROR_STATUS_FAILING},
		v1.UpdateErrorGroupRequest_ACTION_IGNORE:  {v1.ErrorStatus_ERROR_STATUS_IGNORED, v1.ErrorStatus_ERROR_STATUS_IGNORED},
	} {
		markGroup(f, g.GetId(), action)
		require.Equal(t, want[0], group().GetStatus())
		require.EqualValues(t, 1, f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetHiddenGroups())
		ahead.Add(int64(time.Minute))
		failAgain(f, refusedBy(3))
		require.Equal(t, want[1], group().GetStatus())
		require.Equal(t, action == v1.UpdateErrorGroupRequest_ACTION_RESOLVE, group().GetCameBack())
	}
}

func TestErrorGroups_marksAreBoundedAndLastAsLongAsTheirQueue(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	failNew(f, 1, true, refusedBy)
	markGroup(f, errorgroup.Parse(refusedBy(0)).ID(), v1.UpdateErrorGroupRequest_ACTION_IGNORE)
	for i := range api.MaxErrorMarks + 5 {
		markGroup(f, fmt.Sprintf("%012x", i), v1.UpdateErrorGroupRequest_ACTION_RESOLVE)
	}
	_, err := f.UpdateQueue(f.Ctx, &v1.UpdateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{MaxAttempts: 3}})
	require.NoError(t, err)
	require.NoError(t, f.Engine.Stop(f.Ctx))
	f = matchingtest.NewFixture(t, store, nil)
	row, err := f.GetRow(f.Ctx, "default", "q")
	require.NoError(t, err)
	require.Len(t, row.GetErrorMarks(), api.MaxErrorMarks)
	require.EqualValues(t, 1, f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetHiddenGroups())

	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
	require.NoError(t, err)
	failNew(f, 1, true, refusedBy)
	require.Len(t, f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetGroups(), 1)
}

// BenchmarkListErrorGroups counts as many tasks as a call does by default, with its rests.
func BenchmarkListErrorGroups(b *testing.B) {
	f := matchingtest.NewFixture(b, matchingtest.NewStore(b, b.TempDir()), nil)
	f.Ctx = b.Context()
	failNew(f, api.DefaultGroupedTasks/2, true, refusedBy)
	failNew(f, api.DefaultGroupedTasks/2, false, refusedBy)
	for b.Loop() {
		require.EqualValues(b, api.DefaultGroupedTasks, f.ErrorGroups(&v1.ListErrorGroupsRequest{}).GetTasks())
	}
}
