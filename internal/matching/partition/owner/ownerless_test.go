package owner_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestLease_expires_after_a_restart_though_nobody_uses_its_queue(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		o := matching.Options{Router: matchingtest.NewStore(t, "")}
		f := matchingtest.NewGaugeRig(t, o)
		f.MakeQueue("q", 4)
		last := matchingtest.Spec("last attempt")
		last.MaxAttempts = 1
		f.AddTo("q", 2, last, matchingtest.Spec("more attempts"))
		require.Len(t, f.Poll("q", 2, time.Second, 30*time.Minute), 2)
		require.NoError(t, f.Stop(f.Ctx))

		time.Sleep(time.Hour)
		f = matchingtest.NewGaugeRig(t, o)
		require.EqualValues(t, 2, firstListed(f.Fixture).GetLeased(), "the time without an owner does not count")
		require.EqualValues(t, 2, f.Gauges()["tasks q leased"])
		owner := f.Present(routing.Root("default", "q").Sibling(2))
		require.NotNil(t, owner)
		time.Sleep(20 * time.Minute)
		require.NoError(t, owner.Submit(partition.Visit(func(*partition.Partition) {}), false), "a partition with leases is not idle")
		time.Sleep(10 * time.Minute)
		shown := f.Gauges()
		require.Subset(t, shown, map[string]float64{"tasks q dead": 1, "tasks q ready": 1})
		require.Zero(t, shown["tasks q leased"])
		require.EqualValues(t, 1, firstListed(f.Fixture).GetDead())
		require.EqualValues(t, 1, firstListed(f.Fixture).GetReady())
	})
}

// firstListed returns the counts of the first queue in the list.
func firstListed(f *matchingtest.Fixture) *v1.QueueCounts {
	resp, err := f.ListQueues(f.Ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 1})
	require.NoError(f, err)
	return resp.GetQueues()[0].GetCounts()
}

func TestTasks_that_expire_behind_live_ones_go_though_nobody_uses_their_queue(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		o := matching.Options{Router: matchingtest.NewStore(t, "")}
		f := matchingtest.NewGaugeRig(t, o)
		tasks := matchingtest.Specs(50)
		for _, task := range tasks[20:] {
			task.TimeToLive = durationpb.New(30 * time.Minute)
		}
		f.Add("listed", tasks...)
		f.Add("measured", tasks...)
		require.NoError(t, f.Stop(f.Ctx))

		time.Sleep(time.Hour)
		f = matchingtest.NewGaugeRig(t, o)
		await.True(t, "the list leaves them out", func() bool { return firstListed(f.Fixture).GetReady() == 20 })
		require.EqualValues(t, 20, f.Gauges()["tasks measured ready"])
	})
}
