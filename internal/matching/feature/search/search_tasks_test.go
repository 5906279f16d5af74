package search_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// searchAll calls between, unless it is nil, after each page.
func searchAll(f *matchingtest.Fixture, req *v1.SearchTasksRequest, between func()) (tasks []*v1.Task) {
	req.Namespace = "default"
	for {
		page, err := f.SearchTasks(f.Ctx, req)
		require.NoError(f, err)
		tasks = append(tasks, page.Tasks...)
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return tasks
		}
		if between != nil {
			between()
		}
	}
}

func newestFirst(a, b *v1.Task) int { return b.AddedAt.AsTime().Compare(a.AddedAt.AsTime()) }

func TestSearchTasks_listsEveryStateNewestFirst(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Limits: partition.Limits{KeepCompleted: matchingtest.KeptFor}})
		want := fillWithAllStates(f, rand.New(rand.NewPCG(1, 2)), 300)
		got := searchAll(f, &v1.SearchTasksRequest{PageSize: 7}, nil)
		require.True(t, slices.IsSortedFunc(got, newestFirst))
		for _, task := range got {
			require.Equal(t, want[task.Id].GetState(), task.State)
			require.Equal(t, string(want[task.Id].Payload), task.GetPayloadExcerpt())
			delete(want, task.Id)
		}
		require.Empty(t, want)
	})
}

func TestSearchTasks_repeatsAndSkipsNoTaskWhileOthersComeAndEnd(t *testing.T) {
	// A token has no room for the cursors of 90 partitions.
	for _, partitions := range []int32{1, 4, 90} {
		matchingtest.WithEnds(t, matchingtest.Keeping(partitions), func(f *matchingtest.Fixture) {
			work := func() (ids []string) {
				time.Sleep(time.Second)
				for _, r := range f.Add("q", matchingtest.PlainSpecs(20)...) {
					ids = append(ids, r.Id)
				}
				for range 5 {
					f.Complete("q", f.Poll("q", 3, time.Second, time.Hour)...)
				}
				return ids
			}
			var want []string
			for range 12 {
				want = append(want, work()...)
			}
			got := searchAll(f, &v1.SearchTasksRequest{PageSize: 23}, func() { work() })
			require.ElementsMatch(f, want, matchingtest.ListedIDs(got))
			require.True(f, slices.IsSortedFunc(got, newestFirst))
		})
	}
}

func TestSearchTasks_reachesTheFrontOfALongBacklog(t *testing.T) {
	matchingtest.WithEnds(t, matchingtest.Keeping(1), func(f *matchingtest.Fixture) {
		var specs []*v1.TaskSpec
		var want []string
		for i := range 2500 {
			specs = append(specs, matchingtest.Spec(fmt.Sprintf(`{"customerId":%d}`, i)))
			want = append(want, specs[i].Id)
		}
		for some := range slices.Chunk(specs, 500) {
			f.Add("q", some...)
		}
		require.Equal(f, want[4:5], matchingtest.ListedIDs(searchAll(f, &v1.SearchTasksRequest{Text: `"customerId": 4`, PageSize: 10}, nil)))
		slices.Reverse(want)
		require.Equal(f, want, matchingtest.ListedIDs(searchAll(f, &v1.SearchTasksRequest{PageSize: 300}, nil)))
	})
}

func TestSearchTasks_mergesLongBacklogsWithOlderTasks(t *testing.T) {
	for _, tenants := range []int{0, 3} {
		matchingtest.WithEnds(t, matchingtest.Keeping(2), func(f *matchingtest.Fixture) {
			var want []string
			for round := range 24 {
				time.Sleep(time.Second)
				specs := matchingtest.PlainSpecs(250)
				for _, s := range specs {
					want = append(want, s.Id)
					if tenants > 0 {
						s.FairnessKey = fmt.Sprint(round * tenants / 24)
					}
				}
				f.Add("q", specs...)
			}
			for range 4 {
				f.Complete("q", f.Poll("q", 50, time.Second, time.Hour)...)
			}
			got := searchAll(f, &v1.SearchTasksRequest{PageSize: 170}, nil)
			require.Equal(f, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(matchingtest.ListedIDs(got))))
			require.True(f, tenants > 0 || slices.IsSortedFunc(got, newestFirst))
		})
	}
}
