package search_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// fillWithAllStates leaves n tasks in queue q that stay as they are, and returns them as GetTask shows them.
func fillWithAllStates(f *matchingtest.Fixture, r *rand.Rand, n int) map[string]*v1.Task {
	_, err := f.CreateQueue(f.Ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 3, KeyConcurrency: proto.Int32(2), MaxAttempts: 7}})
	require.NoError(f, err)
	hour := durationpb.New(time.Hour)
	var specs []*v1.TaskSpec
	for i := range n {
		s := matchingtest.Spec(fmt.Sprint("payload ", i))
		s.Kind, s.Priority = fmt.Sprint("kind", r.IntN(3)), r.Int32N(6)
		// Each option moves the fields behind it within the stored body.
		for _, option := range []func(){
			func() { s.Key = fmt.Sprint("key", r.IntN(4)) },
			func() { s.FairnessKey = fmt.Sprint("fair", r.IntN(2)) },
			func() { s.Headers = map[string]string{"a": fmt.Sprint(r.IntN(2)), fmt.Sprint("b", r.IntN(2)): "x"} },
			func() { s.Delay = hour },
			func() { s.TimeToLive = durationpb.New(2 * time.Hour) },
			func() { s.MaxAttempts, s.LeaseTime = 300, hour },
			func() { s.Retry = &v1.RetryPolicy{InitialBackoff: hour} },
			func() { s.Unique = &v1.Unique{Value: s.GetId()} },
		} {
			if r.IntN(4) == 0 {
				option()
			}
		}
		specs = append(specs, s)
	}
	for some := range slices.Chunk(specs, 50) {
		f.Add("q", some...)
	}
	for range n / 16 {
		for _, t := range f.Poll("q", 10, 0, time.Hour) {
			failure := &v1.FailTasksRequest_Failure{LeaseToken: t.GetLeaseToken(), Error: []string{"Timeout after 3 s", "no such user"}[r.IntN(2)]}
			switch r.IntN(8) {
			case 0:
				f.Complete("q", t)
			case 1:
				failure.NotRetryable = true
				f.FailTask("q", failure)
			case 2:
				failure.RetryDelay = hour
				f.FailTask("q", failure)
			case 3, 4:
				failure.RetryDelay = durationpb.New(0)
				f.FailTask("q", failure)
			case 5:
				_, err := f.ReleaseTasks(f.Ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{t.GetLeaseToken()}, Delay: hour})
				require.NoError(f, err)
			}
		}
	}
	// Many of these are refused, because the task has ended or is leased.
	for _, s := range specs[:n/10] {
		_, _ = f.CancelTask(f.Ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	}
	for _, s := range specs[n/10 : n/4] {
		_, _ = f.RescheduleTask(f.Ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Delay: hour})
	}
	tasks := map[string]*v1.Task{}
	for _, s := range specs {
		tasks[s.GetId()] = f.Get("q", s.GetId())
	}
	return tasks
}

var everyState = []v1.TaskState{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}

func randomFilter(r *rand.Rand, some *v1.Task) *v1.TaskFilter {
	f := &v1.TaskFilter{}
	for range r.IntN(5) {
		f.States = append(f.States, everyState[r.IntN(len(everyState))])
	}
	conditions := []func(){
		func() { f.Kinds = []string{"kind1", "kind2"}[r.IntN(2):] },
		func() { f.Headers = map[string]string{"a": "1", "b0": ""} },
		func() { f.Key = "key1" },
		func() { f.FairnessKey = "fair1" },
		func() { f.AddedAfter = some.GetAddedAt() },
		func() { f.AddedBefore = some.GetAddedAt() },
		func() { f.MinAttempts = 1 + r.Int32N(2) },
		func() { f.MaxAttempts = proto.Int32(r.Int32N(2)) },
		func() { f.ErrorContains = "tIMEOUT" },
	}
	for range r.IntN(3) {
		conditions[r.IntN(len(conditions))]()
	}
	return f
}

// meets is the documented meaning of a filter.
func meets(f *v1.TaskFilter, t *v1.Task) bool {
	ended, at := t.GetKind() == "", t.GetAddedAt().AsTime()
	for name, want := range f.GetHeaders() {
		if got, ok := t.GetHeaders()[name]; !ok || want != "" && got != want {
			return false
		}
	}
	return (slices.Contains(f.States, t.GetState()) || len(f.States) == 0 && !ended) &&
		(len(f.Kinds) == 0 || slices.Contains(f.Kinds, t.GetKind())) &&
		(f.Key == "" || f.Key == t.GetKey()) && (f.FairnessKey == "" || f.FairnessKey == t.GetFairnessKey()) &&
		(f.AddedAfter == nil || !at.Before(f.AddedAfter.AsTime())) && (f.AddedBefore == nil || at.Before(f.AddedBefore.AsTime())) &&
		t.GetAttempt() >= f.MinAttempts && (f.MaxAttempts == nil || !ended && t.GetAttempt() <= *f.MaxAttempts) &&
		strings.Contains(strings.ToLower(t.GetLastError()), strings.ToLower(f.ErrorContains))
}

func TestListTasks_agreesWithGetTaskForAnyFilterPageAndDirection(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	r := rand.New(rand.NewPCG(1, 2))
	truth := fillWithAllStates(f, r, 400)

	all, _, _ := f.ListAll(&v1.ListTasksRequest{Filter: matchingtest.InStates(everyState...), PageSize: 1000, IncludePayloads: true})
	require.Len(t, all, len(truth))
	seen := map[v1.TaskState]bool{}
	for _, got := range all {
		want := truth[got.GetId()]
		seen[got.GetState()] = true
		// GetTask may show more, but what the list has must be the same.
		merged := proto.CloneOf(want)
		merged.Headers = nil
		proto.Merge(merged, got)
		require.True(t, proto.Equal(want, merged), "listed %v\nstored %v", got, want)
		require.Equal(t, want.GetPayload(), got.GetPayload())
	}
	require.Len(t, seen, 8, "all states but expired and moved occur")

	for range 100 {
		req := &v1.ListTasksRequest{Filter: randomFilter(r, all[r.IntN(len(all))]), PageSize: 1 + r.Int32N(60), ScanLimit: r.Int32N(100), Reverse: r.IntN(2) == 0}
		want := matchingtest.ListedIDs(slices.DeleteFunc(slices.Clone(all), func(task *v1.Task) bool { return !meets(req.Filter, truth[task.GetId()]) }))
		if req.Reverse {
			slices.Reverse(want)
		}
		got, _, page := f.ListAll(req)
		require.Equal(t, want, matchingtest.ListedIDs(got), "%v", req)

		// From the last page, the previous ones lead back to the start. On the way, each leads forwards again.
		got = page.GetTasks()
		for page.GetPreviousPageToken() != "" {
			page = f.ListPage(req, page.GetPreviousPageToken())
			next := matchingtest.ListedIDs(f.ListPage(req, page.GetNextPageToken()).GetTasks())
			require.Equal(t, matchingtest.ListedIDs(got[:len(next)]), next, "%v", req)
			got = append(page.GetTasks(), got...)
		}
		require.Equal(t, want, matchingtest.ListedIDs(got), "backwards: %v", req)
	}
}

func TestListTasks_mergesManyTasksOfSeveralStatesInTheOrderOfTheirAdds(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	specs := matchingtest.PlainSpecs(3000)
	var want []string
	for i, s := range specs {
		// Delayed tasks are the majority, but leased ones are denser at the end.
		if want = append(want, s.GetId()); i < 2000 && i%10 != 0 {
			s.Delay = durationpb.New(time.Hour)
		}
	}
	f.Add("q", specs...)
	leased := 0
	await.True(t, "all ready tasks are leased", func() bool { leased += len(f.Poll("q", 1000, 0, time.Hour)); return leased == 1200 })
	for _, reverse := range []bool{false, true} {
		got, scanned, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 1000, Reverse: reverse})
		require.Equal(t, want, matchingtest.ListedIDs(got))
		require.EqualValues(t, len(want), scanned)
		slices.Reverse(want)
	}
}

func TestListTasks_saysHowFarItLookedAndGoesOn(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	specs := matchingtest.PlainSpecs(search.StepEffort + 2000)
	needle := specs[len(specs)-1]
	needle.Kind = "needle"
	for some := range slices.Chunk(specs, 4000) {
		f.Add("q", some...)
	}
	req := &v1.ListTasksRequest{Filter: &v1.TaskFilter{Kinds: []string{"needle"}}, PageSize: 10, ScanLimit: 700}
	page := f.ListPage(req, "")
	require.Empty(t, page.GetTasks())
	require.EqualValues(t, 700, page.GetScanned())
	require.True(t, page.GetStoppedEarly())
	require.Empty(t, page.GetPreviousPageToken())

	req.ScanLimit = 0
	got, scanned, last := f.ListAll(req)
	require.Equal(t, []string{needle.GetId()}, matchingtest.ListedIDs(got))
	require.Nil(t, got[0].GetPayload(), "payloads come only on request")
	require.EqualValues(t, len(specs), scanned)
	require.False(t, last.GetStoppedEarly())

	step, err := f.ScanPartition(f.Ctx, routing.Root("default", "q"), fanout.Scan{Filter: req.Filter, Tasks: 10, Bytes: api.PageBytes})
	require.NoError(t, err)
	require.False(t, step.Done, "one step in the store is short")

	for _, filter := range []*v1.TaskFilter{matchingtest.InStates(v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_DEAD), {ErrorContains: "x"}, {MinAttempts: 1}} {
		_, scanned, _ = f.ListAll(&v1.ListTasksRequest{Filter: filter, PageSize: 10})
		require.Zero(t, scanned, "a search for tasks that have failed ignores the backlog")
	}
}

func TestListTasks_aFullLastPageHasNoToken(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.Partitions = 4 })
	f.Add("q", matchingtest.PlainSpecs(6)...)
	req := &v1.ListTasksRequest{PageSize: 3}
	second := f.ListPage(req, f.ListPage(req, "").GetNextPageToken())
	require.Len(t, second.GetTasks(), 3)
	require.Empty(t, second.GetNextPageToken())
	require.Empty(t, f.ListPage(req, second.GetPreviousPageToken()).GetPreviousPageToken())
}

func TestListTasks_aTokenBelongsToItsCall(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Add("q", matchingtest.PlainSpecs(2)...)
	f.Add("other", matchingtest.PlainSpecs(2)...)
	token := f.ListPage(&v1.ListTasksRequest{PageSize: 1}, "").GetNextPageToken()
	for _, req := range []*v1.ListTasksRequest{
		{Queue: "other", PageToken: token},
		{Queue: "q", PageToken: token, Reverse: true},
		{Queue: "q", PageToken: token, Filter: &v1.TaskFilter{Key: "k"}},
		{Queue: "q", PageToken: token[:8]},
		{Queue: "q", PageToken: "?"},
	} {
		req.Namespace, req.PageSize = "default", 1
		_, err := f.ListTasks(f.Ctx, req)
		require.Equal(t, reason.InvalidPageToken, reason.Of(err), "%v", req)
	}
	require.Len(t, f.ListPage(&v1.ListTasksRequest{PageSize: 50, IncludePayloads: true}, token).GetTasks(), 1)
}

func TestScanPartition_takesAnyBytesAsACursor(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	r := rand.New(rand.NewPCG(3, 4))
	fillWithAllStates(f, r, 60)
	root := routing.Root("default", "q")
	count := func(from []byte, reverse bool) int {
		page, err := f.ScanPartition(f.Ctx, root, fanout.Scan{Filter: matchingtest.InStates(everyState...), From: from, Reverse: reverse, Tasks: 1000, Bytes: api.PageBytes})
		require.NoError(t, err)
		return len(page.Tasks)
	}
	all := count(nil, false)
	for range 300 {
		cursor := make([]byte, 1+r.IntN(30))
		for i := range cursor {
			cursor[i] = []byte{0, 0, 0, 1, 2, 3, 24, 255}[r.IntN(8)]
		}
		require.Equal(t, all, count(cursor, false)+count(cursor, true), "every task is on one side of %v", cursor)
	}
}

func TestListTasks_loadsNoPartitionAndLeavesOutWhatHasExpiredThere(t *testing.T) {
	store := matchingtest.NewStore(t, "")
	f := matchingtest.NewFixture(t, store, nil)
	specs := matchingtest.PlainSpecs(2)
	specs[1].TimeToLive = durationpb.New(time.Hour)
	f.Add("q", specs...)
	require.NoError(t, f.Stop(f.Ctx))

	f = matchingtest.NewFixture(t, store, nil)
	later, err := fanout.New(fanout.Options{Router: store, Peers: f.Peers, Now: func() int64 { return time.Now().Add(2 * time.Hour).UnixNano() }})
	require.NoError(t, err)
	require.Len(t, f.ListPage(&v1.ListTasksRequest{PageSize: 10}, "").GetTasks(), 2)
	f.Queues = later
	require.Equal(t, []string{specs[0].GetId()}, matchingtest.ListedIDs(f.ListPage(&v1.ListTasksRequest{PageSize: 10}, "").GetTasks()))
	require.Empty(t, f.All())
}

func TestListTasks_coversStickyQueues(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	specs := matchingtest.PlainSpecs(3)
	f.Add("q", specs[0])
	for i, worker := range []string{"a", "b"} {
		_, err := f.PollTasks(f.Ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", StickyWorker: worker, MaxTasks: 1, Wait: durationpb.New(0)})
		require.NoError(t, err)
		_, err = f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", StickyWorker: worker, Tasks: specs[1+i : 2+i]})
		require.NoError(t, err)
	}
	got, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 1})
	require.Equal(t, []string{specs[0].GetId(), specs[1].GetId(), specs[2].GetId()}, matchingtest.ListedIDs(got))
}

func TestListTasks_aMergedAddIsNoTask(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	specs := matchingtest.PlainSpecs(2)
	for _, s := range specs {
		s.Unique = &v1.Unique{Value: "same"}
		f.Add("q", s)
	}
	got, _, _ := f.ListAll(&v1.ListTasksRequest{Filter: matchingtest.InStates(everyState...), PageSize: 10})
	require.Equal(t, []string{specs[0].GetId()}, matchingtest.ListedIDs(got))
}

func TestListTasks_pagesAreLimitedInBytes(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	for range 5 {
		f.Add("q", matchingtest.Spec(strings.Repeat("x", api.PageBytes/2)))
	}
	page := f.ListPage(&v1.ListTasksRequest{PageSize: 100, IncludePayloads: true}, "")
	require.LessOrEqual(t, len(page.GetTasks()), 2)
	got, _, _ := f.ListAll(&v1.ListTasksRequest{PageSize: 100, IncludePayloads: true})
	require.Len(t, got, 5)
}
