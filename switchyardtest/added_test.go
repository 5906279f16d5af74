package switchyardtest_test

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestAdded_hasTheOptionsThatWereSet(t *testing.T) {
	yard := switchyardtest.Start(t)
	parent := add(t, yard, "parents", switchyard.Task{Kind: "k", Key: "p", BatchSize: 2})
	tasks := []switchyard.Task{
		{
			Payload: []byte("\xff"), Headers: map[string]string{"a": "b"}, RunAt: time.Now().Add(time.Minute), Delay: time.Second, TTL: day,
			MaxAttempts: switchyard.UnlimitedAttempts, LeaseTime: time.Hour, Priority: 2, FairnessKey: "f", FairnessWeight: 0.1, Key: "key",
			Retry: &switchyard.RetryPolicy{InitialBackoff: time.Second, MaxBackoff: time.Hour, Multiplier: 1.1, Jitter: switchyard.NoJitter},
		},
		{After: switchyard.Refs(parent), IgnoreFailedDependencies: true},
		{Batch: parent.Ref()},
		{ChildrenInherit: true},
		{Cost: switchyard.Cost{"tokens": 2, "requests": 0}},
		{OnFailure: &switchyard.FailureHandler{Kind: "h", Queue: "failures", MaxAttempts: 2, Timeout: time.Minute}},
		{Payload: []byte("1"), JSON: true, Timeout: time.Minute, KeepResult: day, KeepCompleted: 2 * day},
		{KeepCompleted: switchyard.DoNotKeep},
		{BatchSize: switchyard.OpenBatch},
		{Unique: switchyard.KeepFirst("a")},
		{Unique: switchyard.KeepFirstUntilStarted("b")},
		{Unique: switchyard.KeepFirstFor("c", time.Hour)},
		{Unique: switchyard.Replace("d")},
		{Unique: switchyard.Debounce("e", time.Second, time.Minute)},
		{Unique: switchyard.RunAgain("f")},
	}
	for i := range tasks {
		tasks[i].Kind = "k"
		tasks[i].ID = add(t, yard, "q", tasks[i]).ID
	}
	for field := range reflect.TypeFor[switchyard.Task]().Fields() {
		sets := func(task switchyard.Task) bool { return !reflect.ValueOf(task).FieldByIndex(field.Index).IsZero() }
		require.True(t, slices.ContainsFunc(tasks, sets), "set %s in a task of this test, and in taskOf", field.Name)
	}
	for _, task := range tasks {
		id := task.ID
		task.ID = ""
		require.Equal(t, id, yard.RequireAdded(t, "q", task).ID)
	}
	yard.RequireNotAdded(t, "q", switchyard.Task{Unique: switchyard.Replace("a")})
}

func TestAdded_coversAllClientsButNoRefusedOrRepeatedAdds(t *testing.T) {
	yard := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithNamespace("ours")))
	for _, namespace := range []string{"ours", "theirs"} {
		code, text := overHTTP(t, yard, "POST", "/v1/namespaces/"+namespace+"/queues/q/tasks:add", `{"tasks":[{"kind":"http"},{"kind":"bad","priority":9}]}`)
		require.Equal(t, http.StatusOK, code, text)
	}
	task := switchyard.Task{Kind: "go", ID: switchyard.NewID(), Unique: switchyard.KeepFirst("u")}
	add(t, yard, "q", task)
	add(t, yard, "q", task)
	add(t, yard, "q", switchyard.Task{Kind: "same", Unique: task.Unique})
	require.Len(t, yard.Drain(t, returning(nil)), 2)

	var got []string
	for _, a := range yard.Added("q", switchyard.Task{}) {
		got = append(got, fmt.Sprint(a.Kind, " ", a.Merged))
	}
	require.Equal(t, []string{"http false", "go false", "same true"}, got)
}

func TestRequireAdded_saysWhatDiffers(t *testing.T) {
	yard := switchyardtest.Start(t)
	type task = switchyard.Task
	wanting := func(queue string, want task) string {
		return failure(func(t testing.TB) { yard.RequireAdded(t, queue, want) })
	}
	require.Equal(t, `no task {Kind: "k"} in queue "q" was added, nor any other`, wanting("q", task{Kind: "k"}))

	id := add(t, yard, "q", task{Kind: "k", Payload: []byte(`{"b": 9007199254740993, "a": 1}`), Headers: map[string]string{"h": "1", "i": "2"}}).ID
	add(t, yard, "q", task{Kind: "other"})
	require.Empty(t, wanting("q", task{Payload: []byte(`{"a":1,"b":9007199254740993}`), Headers: map[string]string{"h": "1"}}))
	require.NotEmpty(t, wanting("q", task{Payload: []byte(`{"a":1,"b":9007199254740992}`)}))
	require.NotEmpty(t, wanting("q", task{Headers: map[string]string{"absent": ""}}))
	require.Equal(t, `no task {Kind: "k", Delay: 1h0m0s} in queue "r" was added; these differ:`+"\n\ttask "+id+`: its queue is "q"; Delay is 0s`,
		wanting("r", task{Kind: "k", Delay: time.Hour}))
	require.Contains(t, wanting("q", task{}), `2 tasks in queue "q" were added, want one`)
	require.Contains(t, failure(func(t testing.TB) { yard.RequireNotAdded(t, "", task{Kind: "k"}) }), id)
	require.Contains(t, failure(func(t testing.TB) { switchyardtest.Payload[int](t, yard.RequireAdded(t, "q", task{Kind: "k"})) }), "as int")
}
