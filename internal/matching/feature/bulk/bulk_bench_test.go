package bulk_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

// The calls that change or list many tasks, on a real store in memory.
func BenchmarkManyTasks(b *testing.B) {
	const tasks = 20_000
	purge := func(f *matchingtest.Fixture) { f.Purge("q") }
	for _, c := range []struct {
		name          string
		delayed, dead bool
		run           func(*matchingtest.Fixture)
	}{
		{name: "purge ready", run: purge},
		{name: "purge delayed", delayed: true, run: purge},
		{name: "purge dead", dead: true, run: purge},
		{name: "redrive", dead: true, run: func(f *matchingtest.Fixture) {
			resp, err := f.RedriveDeadTasks(f.Ctx, &v1.RedriveDeadTasksRequest{Namespace: "default", Queue: "q", All: true})
			require.NoError(f, err)
			require.EqualValues(f, tasks, resp.GetRedriven())
		}},
		{name: "list dead", dead: true, run: func(f *matchingtest.Fixture) {
			for req := (&v1.ListDeadTasksRequest{Namespace: "default", Queue: "q", PageSize: 500}); ; {
				resp, err := f.ListDeadTasks(f.Ctx, req)
				require.NoError(f, err)
				if req.PageToken = resp.GetNextPageToken(); req.PageToken == "" {
					return
				}
			}
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				f := matchingtest.NewFixture(b, matchingtest.NewStore(b, ""), nil)
				for range tasks / 1000 {
					batch := make([]*v1.TaskSpec, 1000)
					for i := range batch {
						if batch[i] = matchingtest.Spec(string(make([]byte, 256))); c.delayed {
							batch[i].Delay = durationpb.New(time.Hour)
						}
					}
					f.Add("q", batch...)
				}
				if c.dead {
					f.KillReady(map[string]int{})
				}
				b.StartTimer()
				c.run(f)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*tasks), "ns/task")
		})
	}
}
