package matching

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
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func (f *fixture) listPage(req *v1.ListTasksRequest, token string) *v1.ListTasksResponse {
	f.Helper()
	req = proto.CloneOf(req)
	req.Namespace, req.Queue, req.PageToken = "default", "q", token
	resp, err := f.ListTasks(f.ctx, req)
	require.NoError(f, err)
	require.LessOrEqual(f, len(resp.GetTasks()), int(req.GetPageSize()))
	if req.GetScanLimit() > 0 {
		require.LessOrEqual(f, resp.GetScanned(), int64(req.GetScanLimit()))
	}
	return resp
}

// listAll returns the tasks of all pages, how many were looked at, and the last page.
func (f *fixture) listAll(req *v1.ListTasksRequest) (tasks []*v1.Task, scanned int64, last *v1.ListTasksResponse) {
	f.Helper()
	for last == nil || last.GetNextPageToken() != "" {
		last = f.listPage(req, last.GetNextPageToken())
		tasks, scanned = append(tasks, last.GetTasks()...), scanned+last.GetScanned()
	}
	return tasks, scanned, last
}

func listedIDs(tasks []*v1.Task) []string {
	ids := []string{}
	for _, t := range tasks {
		ids = append(ids, t.GetId())
	}
	return ids
}

func plainSpecs(n int) []*v1.TaskSpec {
	specs := make([]*v1.TaskSpec, n)
	for i := range specs {
		specs[i] = spec("x")
	}
	return specs
}

func inStates(states ...v1.TaskState) *v1.TaskFilter { return &v1.TaskFilter{States: states} }

// fillWithAllStates leaves n tasks in queue q that stay as they are, and returns them as GetTask shows them.
func fillWithAllStates(f *fixture, r *rand.Rand, n int) map[string]*v1.Task {
	_, err := f.CreateQueue(f.ctx, &v1.CreateQueueRequest{Namespace: "default", Queue: "q", Config: &v1.QueueConfig{Partitions: 3, KeyConcurrency: proto.Int32(2), MaxAttempts: 7}})
	require.NoError(f, err)
	hour := durationpb.New(time.Hour)
	var specs []*v1.TaskSpec
	for i := range n {
		s := spec(fmt.Sprint("payload ", i))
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
		f.add("q", some...)
	}
	for range n / 16 {
		for _, t := range f.poll("q", 10, 0, time.Hour) {
			failure := &v1.FailTasksRequest_Failure{LeaseToken: t.GetLeaseToken(), Error: []string{"Timeout after 3 s", "no such user"}[r.IntN(2)]}
			switch r.IntN(8) {
			case 0:
				f.complete("q", t)
			case 1:
				failure.NotRetryable = true
				f.fail("q", failure)
			case 2:
				failure.RetryDelay = hour
				f.fail("q", failure)
			case 3, 4:
				failure.RetryDelay = durationpb.New(0)
				f.fail("q", failure)
			case 5:
				_, err := f.ReleaseTasks(f.ctx, &v1.ReleaseTasksRequest{Namespace: "default", Queue: "q", LeaseTokens: [][]byte{t.GetLeaseToken()}, Delay: hour})
				require.NoError(f, err)
			}
		}
	}
	// Many of these are refused, because the task has ended or is leased.
	for _, s := range specs[:n/10] {
		_, _ = f.CancelTask(f.ctx, &v1.CancelTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId()})
	}
	for _, s := range specs[n/10 : n/4] {
		_, _ = f.RescheduleTask(f.ctx, &v1.RescheduleTaskRequest{Namespace: "default", Queue: "q", Id: s.GetId(), Delay: hour})
	}
	tasks := map[string]*v1.Task{}
	for _, s := range specs {
		tasks[s.GetId()] = f.get("q", s.GetId())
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
	f := newFixture(t, newStore(t, ""), nil)
	r := rand.New(rand.NewPCG(1, 2))
	truth := fillWithAllStates(f, r, 400)

	all, _, _ := f.listAll(&v1.ListTasksRequest{Filter: inStates(everyState...), PageSize: 1000, IncludePayloads: true})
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
		want := listedIDs(slices.DeleteFunc(slices.Clone(all), func(task *v1.Task) bool { return !meets(req.Filter, truth[task.GetId()]) }))
		if req.Reverse {
			slices.Reverse(want)
		}
		got, _, page := f.listAll(req)
		require.Equal(t, want, listedIDs(got), "%v", req)

		// From the last page, the previous ones lead back to the start. On the way, each leads forwards again.
		got = page.GetTasks()
		for page.GetPreviousPageToken() != "" {
			page = f.listPage(req, page.GetPreviousPageToken())
			next := listedIDs(f.listPage(req, page.GetNextPageToken()).GetTasks())
			require.Equal(t, listedIDs(got[:len(next)]), next, "%v", req)
			got = append(page.GetTasks(), got...)
		}
		require.Equal(t, want, listedIDs(got), "backwards: %v", req)
	}
}

func TestListTasks_mergesManyTasksOfSeveralStatesInTheOrderOfTheirAdds(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	specs := plainSpecs(3000)
	var want []string
	for i, s := range specs {
		// Delayed tasks are the majority, but leased ones are denser at the end.
		if want = append(want, s.GetId()); i < 2000 && i%10 != 0 {
			s.Delay = durationpb.New(time.Hour)
		}
	}
	f.add("q", specs...)
	leased := 0
	await.True(t, "all ready tasks are leased", func() bool { leased += len(f.poll("q", 1000, 0, time.Hour)); return leased == 1200 })
	for _, reverse := range []bool{false, true} {
		got, scanned, _ := f.listAll(&v1.ListTasksRequest{PageSize: 1000, Reverse: reverse})
		require.Equal(t, want, listedIDs(got))
		require.EqualValues(t, len(want), scanned)
		slices.Reverse(want)
	}
}

func TestListTasks_saysHowFarItLookedAndGoesOn(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	specs := plainSpecs(search.StepEffort + 2000)
	needle := specs[len(specs)-1]
	needle.Kind = "needle"
	for some := range slices.Chunk(specs, 4000) {
		f.add("q", some...)
	}
	req := &v1.ListTasksRequest{Filter: &v1.TaskFilter{Kinds: []string{"needle"}}, PageSize: 10, ScanLimit: 700}
	page := f.listPage(req, "")
	require.Empty(t, page.GetTasks())
	require.EqualValues(t, 700, page.GetScanned())
	require.True(t, page.GetStoppedEarly())
	require.Empty(t, page.GetPreviousPageToken())

	req.ScanLimit = 0
	got, scanned, last := f.listAll(req)
	require.Equal(t, []string{needle.GetId()}, listedIDs(got))
	require.Nil(t, got[0].GetPayload(), "payloads come only on request")
	require.EqualValues(t, len(specs), scanned)
	require.False(t, last.GetStoppedEarly())

	step, err := f.ScanPartition(f.ctx, routing.Root("default", "q"), fanout.Scan{Filter: req.Filter, Tasks: 10, Bytes: api.PageBytes})
	require.NoError(t, err)
	require.False(t, step.Done, "one step in the store is short")

	for _, filter := range []*v1.TaskFilter{inStates(v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_DEAD), {ErrorContains: "x"}, {MinAttempts: 1}} {
		_, scanned, _ = f.listAll(&v1.ListTasksRequest{Filter: filter, PageSize: 10})
		require.Zero(t, scanned, "a search for tasks that have failed ignores the backlog")
	}
}

func TestListTasks_aFullLastPageHasNoToken(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.Partitions = 4 })
	f.add("q", plainSpecs(6)...)
	req := &v1.ListTasksRequest{PageSize: 3}
	second := f.listPage(req, f.listPage(req, "").GetNextPageToken())
	require.Len(t, second.GetTasks(), 3)
	require.Empty(t, second.GetNextPageToken())
	require.Empty(t, f.listPage(req, second.GetPreviousPageToken()).GetPreviousPageToken())
}

func TestListTasks_aTokenBelongsToItsCall(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.add("q", plainSpecs(2)...)
	f.add("other", plainSpecs(2)...)
	token := f.listPage(&v1.ListTasksRequest{PageSize: 1}, "").GetNextPageToken()
	for _, req := range []*v1.ListTasksRequest{
		{Queue: "other", PageToken: token},
		{Queue: "q", PageToken: token, Reverse: true},
		{Queue: "q", PageToken: token, Filter: &v1.TaskFilter{Key: "k"}},
		{Queue: "q", PageToken: token[:8]},
		{Queue: "q", PageToken: "?"},
	} {
		req.Namespace, req.PageSize = "default", 1
		_, err := f.ListTasks(f.ctx, req)
		require.Equal(t, reason.InvalidPageToken, reason.Of(err), "%v", req)
	}
	require.Len(t, f.listPage(&v1.ListTasksRequest{PageSize: 50, IncludePayloads: true}, token).GetTasks(), 1)
}

func TestScanPartition_takesAnyBytesAsACursor(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	r := rand.New(rand.NewPCG(3, 4))
	fillWithAllStates(f, r, 60)
	root := routing.Root("default", "q")
	count := func(from []byte, reverse bool) int {
		page, err := f.ScanPartition(f.ctx, root, fanout.Scan{Filter: inStates(everyState...), From: from, Reverse: reverse, Tasks: 1000, Bytes: api.PageBytes})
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
	store := newStore(t, "")
	f := newFixture(t, store, nil)
	specs := plainSpecs(2)
	specs[1].TimeToLive = durationpb.New(time.Hour)
	f.add("q", specs...)
	require.NoError(t, f.Stop(f.ctx))

	f = newFixture(t, store, nil)
	later, err := fanout.New(fanout.Options{Router: store, Peers: f.Peers, Now: func() int64 { return time.Now().Add(2 * time.Hour).UnixNano() }})
	require.NoError(t, err)
	require.Len(t, f.listPage(&v1.ListTasksRequest{PageSize: 10}, "").GetTasks(), 2)
	f.Queues = later
	require.Equal(t, []string{specs[0].GetId()}, listedIDs(f.listPage(&v1.ListTasksRequest{PageSize: 10}, "").GetTasks()))
	require.Empty(t, f.All())
}

func TestListTasks_coversStickyQueues(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	specs := plainSpecs(3)
	f.add("q", specs[0])
	for i, worker := range []string{"a", "b"} {
		_, err := f.PollTasks(f.ctx, &v1.PollTasksRequest{Namespace: "default", Queue: "q", StickyWorker: worker, MaxTasks: 1, Wait: durationpb.New(0)})
		require.NoError(t, err)
		_, err = f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", StickyWorker: worker, Tasks: specs[1+i : 2+i]})
		require.NoError(t, err)
	}
	got, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 1})
	require.Equal(t, []string{specs[0].GetId(), specs[1].GetId(), specs[2].GetId()}, listedIDs(got))
}

func TestListTasks_aMergedAddIsNoTask(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	specs := plainSpecs(2)
	for _, s := range specs {
		s.Unique = &v1.Unique{Value: "same"}
		f.add("q", s)
	}
	got, _, _ := f.listAll(&v1.ListTasksRequest{Filter: inStates(everyState...), PageSize: 10})
	require.Equal(t, []string{specs[0].GetId()}, listedIDs(got))
}

func TestListTasks_pagesAreLimitedInBytes(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	for range 5 {
		f.add("q", spec(strings.Repeat("x", api.PageBytes/2)))
	}
	page := f.listPage(&v1.ListTasksRequest{PageSize: 100, IncludePayloads: true}, "")
	require.LessOrEqual(t, len(page.GetTasks()), 2)
	got, _, _ := f.listAll(&v1.ListTasksRequest{PageSize: 100, IncludePayloads: true})
	require.Len(t, got, 5)
}
