package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// pollAs leases the next task of queue q to a worker of a version.
func (f *fixture) pollAs(version string) *v1.LeasedTask {
	f.Helper()
	resp, err := f.PollTasks(f.ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", Identity: "worker", WorkerVersion: version,
		MaxTasks: 1, Wait: durationpb.New(await.Limit), LeaseTime: durationpb.New(time.Hour)})
	require.NoError(f, err)
	require.Len(f, resp.GetTasks(), 1)
	return resp.GetTasks()[0]
}

// dieOf adds a task to queue q, which dies of an error that has a type unless that is empty.
func (f *fixture) dieOf(errorType, version string) (id string) {
	f.Helper()
	id = f.add("q", spec("p"))[0].GetId()
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.pollAs(version).GetLeaseToken(), Error: "no luck", ErrorParts: &v1.TaskError{Type: errorType}, NotRetryable: true})
	return id
}

func TestGetTask_showsErrorPartsAndWorkerVersionsAlsoUnderAnotherOwner(t *testing.T) {
	store := newStore(t, "")
	f := newFixture(t, store, nil)
	id := f.add("q", spec("p"))[0].GetId()
	parts := &v1.TaskError{Type: "ValueError", Message: "bad", Stack: "at main",
		Details: &v1.Value{Payload: []byte(`{"field":"to"}`), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()}}
	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: f.pollAs("v1").GetLeaseToken(), Error: "text", ErrorParts: parts, RetryDelay: durationpb.New(0)})
	second := f.pollAs("v2")
	require.Equal(t, "v2", f.describe("q").GetPollers()[0].GetWorkerVersion())

	require.NoError(t, f.Engine.Stop(f.ctx))
	f = newFixture(t, store, nil)
	task := f.get("q", id)
	require.True(t, proto.Equal(parts, task.GetErrorParts()), "%v", task.GetErrorParts())
	require.Equal(t, "v2", task.GetWorkerVersion())
	require.Equal(t, "v2", task.GetAttempts()[1].GetWorkerVersion())

	f.fail("q", &v1.FailTasksRequest_Failure{LeaseToken: second.GetLeaseToken(), Error: "plain", NotRetryable: true})
	task = f.get("q", id)
	require.Nil(t, task.GetErrorParts(), "the parts are those of the last error")
	var got [][2]string
	for _, a := range task.GetAttempts() {
		got = append(got, [2]string{a.GetWorkerVersion(), a.GetErrorType()})
	}
	require.Equal(t, [][2]string{{"v1", "ValueError"}, {"v2", ""}}, got)
}

func TestErrorGroups_tellTypesApartInListsFiltersAndOperations(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.dieOf("A", "v1")
	f.dieOf("A", "v2")
	f.dieOf("A", "v2")
	b, plain := f.dieOf("B", "v2"), f.dieOf("", "")
	require.Equal(t, "B", f.get("q", b).GetErrorParts().GetType())

	for _, broad := range []bool{false, true} {
		byType := map[string]*v1.ErrorGroup{}
		for _, g := range f.errorGroups(&v1.ListErrorGroupsRequest{Broad: broad}).GetGroups() {
			byType[g.GetErrorType()] = g
		}
		require.Len(t, byType, 3)
		require.Equal(t, errorgroup.Parse("no luck").ID(), byType[""].GetId())
		require.Nil(t, byType[""].GetWorkerVersions())
		top := byType["A"].GetWorkerVersions().GetTop()
		require.Len(t, top, 2)
		require.Equal(t, []any{"v2", int64(2)}, []any{top[0].GetValue(), top[0].GetTasks()})
		for errorType, id := range map[string]string{"B": b, "": plain} {
			list, err := f.ListTasks(f.ctx, &v1.ListTasksRequest{Namespace: "default", Queue: "q", PageSize: 10, ScanLimit: 100, Filter: &v1.TaskFilter{ErrorGroup: byType[errorType].GetId()}})
			require.NoError(t, err)
			require.Len(t, list.GetTasks(), 1)
			require.Equal(t, id, list.GetTasks()[0].GetId())
		}
	}

	_, err := f.UpdateTasks(f.ctx, &v1.UpdateTasksRequest{Namespace: "default", Queue: "q", OperationId: "one", Action: v1.TaskAction_TASK_ACTION_REDRIVE,
		Filter: &v1.TaskFilter{ErrorGroup: errorgroup.ParseTyped("B", "no luck").ID()}})
	require.NoError(t, err)
	require.Equal(t, b, f.pollAs("v3").GetId())
	require.EqualValues(t, 4, f.describe("q").GetCounts().GetDead())
}

func TestErrorGroups_aDeadLetterKeepsItsGroup(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	_, err := f.CreateQueue(f.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{DeadLetterQueue: "letters"}})
	require.NoError(t, err)
	id := f.dieOf("A", "v1")
	await.True(t, "the letter arrives", func() bool { return f.describeIfThere("letters").GetCounts().GetReady() == 1 })
	require.Equal(t, "A", f.get("letters", id).GetErrorParts().GetType())
	group := errorgroup.ParseTyped("A", "no luck").ID()
	resp, err := f.ListErrorGroups(f.ctx, &v1.ListErrorGroupsRequest{Namespace: "default", Queue: "letters", Filter: &v1.TaskFilter{ErrorGroup: group}})
	require.NoError(t, err)
	require.Len(t, resp.GetGroups(), 1)
	require.Equal(t, group, resp.GetGroups()[0].GetId())
}

func TestErrorType_isListedAndSearchedWithTheMessage(t *testing.T) {
	withEnds(t, &v1.QueueConfig{Partitions: 1}, func(f *fixture) {
		id := f.dieOf("CardDeclined", "")
		f.dieOf("", "")
		filter := &v1.TaskFilter{ErrorContains: "carddeclined: no"}
		found := f.matches(filter)
		require.Len(f, found, 1)
		dead, err := f.ListDeadTasks(f.ctx, &v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 10})
		require.NoError(f, err)
		awaited, _ := f.awaitLater(&v1.AwaitTasksRequest{}, &v1.TaskSpec{Id: id})()
		for _, task := range []*v1.Task{found[0], f.get("q", id), dead.GetTasks()[0], awaited[0].GetTask()} {
			require.Equal(f, "CardDeclined: no luck", task.GetErrorHeadline())
			require.Equal(f, "no luck", task.GetLastError(), "it decides the group")
		}
		_, err = f.UpdateTasks(f.ctx, &v1.UpdateTasksRequest{Namespace: "default", Queue: "q", OperationId: "one", Action: v1.TaskAction_TASK_ACTION_REDRIVE, Filter: filter})
		require.NoError(f, err)
		require.Equal(f, id, f.next().GetId())
	})
}
