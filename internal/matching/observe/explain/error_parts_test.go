package explain_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// pollAs leases the next task of queue q to a worker of a version.
func pollAs(f *matchingtest.Fixture, version string) *v1.LeasedTask {
	f.Helper()
	resp, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", Identity: "worker", WorkerVersion: version,
		MaxTasks: 1, Wait: durationpb.New(await.Limit), LeaseTime: durationpb.New(time.Hour)})
	require.NoError(f, err)
	require.Len(f, resp.GetTasks(), 1)
	return resp.GetTasks()[0]
}

// dieOf adds a task to queue q, which dies of an error that has a type unless that is empty.
func dieOf(f *matchingtest.Fixture, errorType, version string) (id string) {
	f.Helper()
	id = f.Add("q", matchingtest.Spec("p"))[0].GetId()
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: pollAs(f, version).GetLeaseToken(), Error: "no luck", ErrorParts: &v1.TaskError{Type: errorType}, NotRetryable: true})
	return id
}

func TestGetTask_showsErrorPartsAndWorkerVersionsAlsoUnderAnotherOwner(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	id := f.Add("q", matchingtest.Spec("p"))[0].GetId()
	parts := &v1.TaskError{Type: "ValueError", Message: "bad", Stack: "at main",
		Details: &v1.Value{Payload: []byte(`{"field":"to"}`), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}}
	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: pollAs(f, "v1").GetLeaseToken(), Error: "text", ErrorParts: parts, RetryDelay: durationpb.New(0)})
	second := pollAs(f, "v2")
	require.Equal(t, "v2", f.Describe("q").GetPollers()[0].GetWorkerVersion())

	require.NoError(t, f.Engine.Stop(f.Ctx))
	f = matchingtest.NewFixture(t, store, nil)
	task := f.Get("q", id)
	require.True(t, proto.Equal(parts, task.GetErrorParts()), "%v", task.GetErrorParts())
	require.Equal(t, "v2", task.GetWorkerVersion())
	require.Equal(t, "v2", task.GetAttempts()[1].GetWorkerVersion())

	f.FailTask("q", &v1.FailTasksRequest_Failure{LeaseToken: second.GetLeaseToken(), Error: "plain", NotRetryable: true})
	task = f.Get("q", id)
	require.Nil(t, task.GetErrorParts(), "the parts are those of the last error")
	var got [][2]string
	for _, a := range task.GetAttempts() {
		got = append(got, [2]string{a.GetWorkerVersion(), a.GetErrorType()})
	}
	require.Equal(t, [][2]string{{"v1", "ValueError"}, {"v2", ""}}, got)
}

func TestErrorGroups_tellTypesApartInListsFiltersAndOperations(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	dieOf(f, "A", "v1")
	dieOf(f, "A", "v2")
	dieOf(f, "A", "v2")
	b, plain := dieOf(f, "B", "v2"), dieOf(f, "", "")
	require.Equal(t, "B", f.Get("q", b).GetErrorParts().GetType())

	for _, broad := range []bool{false, true} {
		byType := map[string]*v1.ErrorGroup{}
		for _, g := range f.ErrorGroups(&v1.ListErrorGroupsRequest{Broad: broad}).GetGroups() {
			byType[g.GetErrorType()] = g
		}
		require.Len(t, byType, 3)
		require.Equal(t, errorgroup.Parse("no luck").ID(), byType[""].GetId())
		require.Nil(t, byType[""].GetWorkerVersions())
		top := byType["A"].GetWorkerVersions().GetTop()
		require.Len(t, top, 2)
		require.Equal(t, []any{"v2", int64(2)}, []any{top[0].GetValue(), top[0].GetTasks()})
		for errorType, id := range map[string]string{"B": b, "": plain} {
			list, err := f.ListTasks(f.Ctx, &v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 10, ScanLimit: 100, Filter: &v1.TaskFilter{ErrorGroup: byType[errorType].GetId()}})
			require.NoError(t, err)
			require.Len(t, list.GetTasks(), 1)
			require.Equal(t, id, list.GetTasks()[0].GetId())
		}
	}

	_, err := f.UpdateTasks(f.Ctx, &v1.UpdateTasksRequest{Namespace: "default", Queue: "q", OperationId: "one", Action: v1.TaskAction_TASK_ACTION_REDRIVE,
		Filter: &v1.TaskFilter{ErrorGroup: errorgroup.ParseTyped("B", "no luck").ID()}})
	require.NoError(t, err)
	require.Equal(t, b, pollAs(f, "v3").GetId())
	require.EqualValues(t, 4, f.Describe("q").GetCounts().GetDead())
}

func TestErrorGroups_aDeadLetterKeepsItsGroup(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{DeadLetterQueue: "letters"}})
	require.NoError(t, err)
	id := dieOf(f, "A", "v1")
	await.True(t, "the letter arrives", func() bool { return f.DescribeIfThere("letters").GetCounts().GetReady() == 1 })
	require.Equal(t, "A", f.Get("letters", id).GetErrorParts().GetType())
	group := errorgroup.ParseTyped("A", "no luck").ID()
	resp, err := f.ListErrorGroups(f.Ctx, &v1.ListErrorGroupsRequest{Namespace: "default", Queue: "letters", Filter: &v1.TaskFilter{ErrorGroup: group}})
	require.NoError(t, err)
	require.Len(t, resp.GetGroups(), 1)
	require.Equal(t, group, resp.GetGroups()[0].GetId())
}

func TestErrorType_isListedAndSearchedWithTheMessage(t *testing.T) {
	matchingtest.WithEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *matchingtest.Fixture) {
		id := dieOf(f, "CardDeclined", "")
		dieOf(f, "", "")
		filter := &v1.TaskFilter{ErrorContains: "carddeclined: no"}
		found := f.Matches(filter)
		require.Len(f, found, 1)
		dead, err := f.ListDeadTasks(f.Ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 10})
		require.NoError(f, err)
		awaited, _ := f.AwaitLater(&v1.AwaitTasksRequest{}, &v1.TaskSpec{Id: id})()
		for _, task := range []*v1.Task{found[0], f.Get("q", id), dead.GetTasks()[0], awaited[0].GetTask()} {
			require.Equal(f, "CardDeclined: no luck", task.GetErrorHeadline())
			require.Equal(f, "no luck", task.GetLastError(), "it decides the group")
		}
		_, err = f.UpdateTasks(f.Ctx, &v1.UpdateTasksRequest{Namespace: "default", Queue: "q", OperationId: "one", Action: v1.TaskAction_TASK_ACTION_REDRIVE, Filter: filter})
		require.NoError(f, err)
		require.Equal(f, id, f.Next().GetId())
	})
}
