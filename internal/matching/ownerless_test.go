package matching

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// uncounted keeps an engine from counting all tasks in the background.
func uncounted(o *Options) { o.Owns = func(id routing.Partition) bool { return id != counted } }

func TestLease_expires_after_a_restart_though_nobody_uses_its_queue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := Options{Router: newStore(t, "")}
		f := newGaugeRig(t, o)
		f.makeQueue("q", 4)
		last := spec("last attempt")
		last.MaxAttempts = 1
		f.addTo("q", 2, last, spec("more attempts"))
		require.Len(t, f.poll("q", 2, time.Second, 30*time.Minute), 2)
		require.NoError(t, f.Stop(f.ctx))

		time.Sleep(time.Hour)
		f = newGaugeRig(t, o)
		require.EqualValues(t, 2, f.firstListed().GetLeased(), "the time without an owner does not count")
		require.EqualValues(t, 2, f.gauges()["tasks q leased"])
		owner := f.Present(routing.Root("default", "q").Sibling(2))
		require.NotNil(t, owner)
		time.Sleep(20 * time.Minute)
		require.NoError(t, owner.Submit(partition.Visit(func(*partition.Partition) {}), false), "a partition with leases is not idle")
		time.Sleep(10 * time.Minute)
		shown := f.gauges()
		require.Subset(t, shown, map[string]float64{"tasks q dead": 1, "tasks q ready": 1})
		require.Zero(t, shown["tasks q leased"])
		require.EqualValues(t, 1, f.firstListed().GetDead())
		require.EqualValues(t, 1, f.firstListed().GetReady())
	})
}

// firstListed returns the counts of the first queue in the list.
func (f *fixture) firstListed() *v1.QueueCounts {
	resp, err := f.ListQueues(f.ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 1})
	require.NoError(f, err)
	return resp.GetQueues()[0].GetCounts()
}

func TestTasks_that_expire_behind_live_ones_go_though_nobody_uses_their_queue(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		o := Options{Router: newStore(t, "")}
		f := newGaugeRig(t, o)
		tasks := specs(50)
		for _, task := range tasks[20:] {
			task.TimeToLive = durationpb.New(30 * time.Minute)
		}
		f.add("listed", tasks...)
		f.add("measured", tasks...)
		require.NoError(t, f.Stop(f.ctx))

		time.Sleep(time.Hour)
		f = newGaugeRig(t, o)
		await.True(t, "the list leaves them out", func() bool { return f.firstListed().GetReady() == 20 })
		require.EqualValues(t, 20, f.gauges()["tasks measured ready"])
	})
}
