package unique_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestUnique_racingAddsOnAllNodesMakeOneTask(t *testing.T) {
	_, fs := matchingtest.NewCluster(t, 3, func(id routing.Partition) int { return int(id.Number) % 3 }, nil)
	fs[0].MakeQueue("q", 4)
	results := make([]*v1.AddTasksResponse_Result, 30)
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() { results[i] = fs[i%3].Add("q", matchingtest.UniqueSpec("x", v1.Unique_MODE_REPLACE))[0] })
	}
	wg.Wait()
	for _, r := range results {
		require.Equal(t, results[0].GetId(), r.GetId())
	}
	require.EqualValues(t, 1, fs[0].Describe("q").GetCounts().GetReady())
}

func TestUnique_aRepeatedAddGetsTheSameAnswer_whereverItsKeyLives(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	var tasks []*v1.TaskSpec
	for _, payload := range []string{"first", "second", "third"} {
		task := matchingtest.UniqueSpec(payload, v1.Unique_MODE_REPLACE)
		task.Key, tasks = matchingtest.Wanderers(1)[0], append(tasks, task)
	}
	first := f.Add("q", tasks...)[0]
	repeat := func() *v1.Task {
		t.Helper()
		r := f.Add("q", tasks[1])[0]
		require.True(t, r.GetMerged() && r.GetAlreadyAdded())
		require.Equal(t, first.GetId(), r.GetId())
		require.Equal(t, first.GetSequence(), r.GetSequence())
		return f.Get("q", tasks[1].GetId())
	}
	require.Equal(t, "third", string(repeat().GetPayload()))
	f.SetPartitionCount("q", 16)
	f.UnloadAll("q", 16)
	require.Equal(t, first.GetId(), repeat().GetId())
	f.Purge("q")
	require.Equal(t, v1.TaskState_TASK_STATE_CANCELLED, repeat().GetState())
}

func TestUnique_aWindowAnswersWithTheFirstIDAndSequence_afterTheTaskIsCompleted(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	tasks := matchingtest.TasksOfKeys("group", "group", "another group")
	for _, task := range tasks {
		task.Unique = &v1.Unique{Value: "v", Window: durationpb.New(time.Hour)}
	}
	first := f.Add("q", tasks[0])[0]
	require.NotZero(t, first.GetSequence())
	require.Equal(t, []string{""}, f.Complete("q", f.Poll("q", 1, time.Minute, time.Hour)...))
	f.UnloadAll("q", 1)
	results := f.Add("q", tasks...)
	for i, r := range results[:2] {
		require.Equal(t, i == 1, r.GetMerged())
		require.Equal(t, first.GetId(), r.GetId())
		require.Equal(t, first.GetSequence(), r.GetSequence())
	}
	require.False(t, results[2].GetMerged())
}

func TestUnique_aDebounceBeyondTheTimeToLiveIsRefused(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	task := matchingtest.UniqueSpec("x", v1.Unique_MODE_DEBOUNCE)
	task.Unique.Debounce, task.TimeToLive = durationpb.New(time.Hour), durationpb.New(time.Minute)
	require.Equal(t, reason.InvalidTime, f.Add("q", task)[0].GetError().GetReason())
}

// Only the real store can show this, because its transactions do not see their own writes.
func TestUnique_aBodyThatIsReplacedAndMovedInOneWriteIsTheNewOne(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.UniqueSpec("old", v1.Unique_MODE_REPLACE))
	task := matchingtest.UniqueSpec("new", v1.Unique_MODE_DEBOUNCE)
	task.Unique.Debounce = durationpb.New(time.Hour)
	got := f.Get("q", f.Add("q", task)[0].GetId())
	require.Equal(t, v1.TaskState_TASK_STATE_DELAYED, got.GetState())
	require.Equal(t, "new", string(got.GetPayload()))
}
