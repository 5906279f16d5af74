package bulk_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// takeRun adds a group of n+1 tasks, each of its own kind, and leases the first n together.
func takeRun(f *matchingtest.Fixture, key string, n int) []*v1.LeasedTask {
	f.Helper()
	f.AddSpecs(n+1, func(i int, s *v1.TaskSpec) { s.Key, s.Kind = key, fmt.Sprint("kind", i) })
	req := matchingtest.PollRequest("q", n, time.Second)
	req.Identity, req.MaxTasksPerKey, req.LeaseTime, req.HeartbeatSeconds = "w", int32(n), durationpb.New(time.Hour), 15
	run, err := f.PollTasks(f.Ctx, req)
	require.NoError(f, err)
	require.Len(f, run.GetTasks(), n)
	return run.GetTasks()
}

func TestUpdateTasks_releasesAllLeasesOfAGroupIfItSelectsOne(t *testing.T) {
	// A rate of 1 ends the page after each task.
	for _, rate := range []float64{0, 1} {
		for _, places := range [][]int{{0}, {3}, {1, 3}, {0, 1, 2, 3}} {
			for _, byID := range []bool{true, false} {
				t.Run(fmt.Sprint(rate, places, byID), func(t *testing.T) {
					matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
						run := takeRun(f, "k", 4)
						f.AddSpecs(1, func(_ int, s *v1.TaskSpec) { s.Key = "other" })
						other := f.TakeFor("w", 1, 15)
						var ids, kinds []string
						for _, i := range places {
							if byID {
								ids = append(ids, run[i].GetId())
							} else {
								kinds = append(kinds, run[i].GetKind())
							}
						}
						for _, dry := range []bool{true, false} {
							op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Ids: ids, Filter: &v1.TaskFilter{Kinds: kinds}, DryRun: dry, RateLimit: rate}))
							require.Equal(f, []int64{4, 0}, []int64{op.GetChanged(), op.GetSkipped()}, "dry run: %v", dry)
							if byID {
								require.EqualValues(f, len(ids), op.GetExamined(), "callers take the difference for IDs without a task")
							}
						}
						require.Equal(f, []string{""}, f.Complete("q", other...))
						for _, old := range run {
							require.Equal(f, []string{reason.LeaseLost}, f.Complete("q", old))
						}
						for _, old := range run {
							again := f.TakeFor("next", 1, 0)[0]
							require.Equal(f, old.GetId(), again.GetId())
							f.Complete("q", again)
						}
						f.RequireSound("q")
					})
				})
			}
		}
	}
}

func TestUpdateTasks_releasesMoreLeasesOfGroupsThanFitIntoAPage(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		for i := range 13 {
			takeRun(f, fmt.Sprint(i), 90)
		}
		for _, dry := range []bool{true, false} {
			op := f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: &v1.TaskFilter{Kinds: []string{"kind1", "kind50"}}, DryRun: dry}))
			require.Equal(f, []int64{13 * 90, 0}, []int64{op.GetChanged(), op.GetSkipped()})
		}
		require.Zero(f, f.QueueExplanation("q").GetLeased())
		f.RequireSound("q")
	})
}

func TestExplainQueue_noLeaseOfAGroupIsSilentWhileOneIsExtended(t *testing.T) {
	matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: 1, Ordered: true}, func(f *matchingtest.Fixture) {
		run := takeRun(f, "k", 3)
		for range 4 {
			time.Sleep(15 * time.Second)
			require.Empty(f, f.ShowLife(run[0]))
		}
		f.Complete("q", run[0])
		require.Nil(f, f.QueueExplanation("q").GetSilent())
		require.Zero(f, f.EndOf(f.StartUpdate(&matchingtest.TaskUpdate{Action: matchingtest.DoRelease, Filter: &v1.TaskFilter{Silent: true}})).GetChanged())
		time.Sleep(31 * time.Second)
		require.EqualValues(f, 2, f.QueueExplanation("q").GetSilent().GetTasks())
	})
}
