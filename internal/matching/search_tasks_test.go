package matching

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
)

// searchAll calls between, unless it is nil, after each page.
func (f *fixture) searchAll(req *v1.SearchTasksRequest, between func()) (tasks []*v1.Task) {
	req.Namespace = "default"
	for {
		page, err := f.SearchTasks(f.ctx, req)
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
	inBubble(t, func(t *testing.T) {
		f := timelessFixture(t, Options{Router: newStore(t, ""), Limits: partition.Limits{KeepCompleted: keptFor}})
		want := fillWithAllStates(f, rand.New(rand.NewPCG(1, 2)), 300)
		got := f.searchAll(&v1.SearchTasksRequest{PageSize: 7}, nil)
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
		withEnds(t, keeping(partitions), func(f *fixture) {
			work := func() (ids []string) {
				time.Sleep(time.Second)
				for _, r := range f.add("q", plainSpecs(20)...) {
					ids = append(ids, r.Id)
				}
				for range 5 {
					f.complete("q", f.poll("q", 3, time.Second, time.Hour)...)
				}
				return ids
			}
			var want []string
			for range 12 {
				want = append(want, work()...)
			}
			got := f.searchAll(&v1.SearchTasksRequest{PageSize: 23}, func() { work() })
			require.ElementsMatch(f, want, listedIDs(got))
			require.True(f, slices.IsSortedFunc(got, newestFirst))
		})
	}
}

func TestSearchTasks_reachesTheFrontOfALongBacklog(t *testing.T) {
	withEnds(t, keeping(1), func(f *fixture) {
		var specs []*v1.TaskSpec
		var want []string
		for i := range 2500 {
			specs = append(specs, spec(fmt.Sprintf(`{"customerId":%d}`, i)))
			want = append(want, specs[i].Id)
		}
		for some := range slices.Chunk(specs, 500) {
			f.add("q", some...)
		}
		require.Equal(f, want[4:5], listedIDs(f.searchAll(&v1.SearchTasksRequest{Text: `"customerId": 4`, PageSize: 10}, nil)))
		slices.Reverse(want)
		require.Equal(f, want, listedIDs(f.searchAll(&v1.SearchTasksRequest{PageSize: 300}, nil)))
	})
}
