package matching

import (
	"sync/atomic"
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
	store := newStore(t, "")
	var ahead atomic.Int64
	start := func() *fixture {
		return newFixture(t, store, func(o *Options) { uncounted(o); o.setClocks = bothAhead(&ahead) })
	}
	ahead.Store(-int64(time.Hour))
	f := start()
	f.makeQueue("q", 4)
	last := spec("last attempt")
	last.MaxAttempts = 1
	f.addTo("q", 2, last, spec("more attempts"))
	require.Len(t, f.poll("q", 2, 0, 30*time.Minute), 2)
	require.NoError(t, f.Stop(f.ctx))

	ahead.Store(0)
	f = start()
	counts := func() *v1.QueueCounts {
		resp, err := f.ListQueues(f.ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 10})
		require.NoError(t, err)
		return resp.GetQueues()[0].GetCounts()
	}
	require.EqualValues(t, 2, counts().GetLeased(), "the time without an owner does not count")
	reg := f.monitor(10, always)
	id := routing.Root("default", "q").Sibling(2)
	await.True(t, "the partition is loaded", func() bool { o := f.Present(id); return o != nil && o.Status.Leased.Load() })
	ahead.Store(int64(20 * time.Minute))
	o := f.Present(id)
	f.UnloadIdle()
	require.NoError(t, o.Submit(partition.Visit(func(*partition.Partition) {}), false), "a partition with leases is not idle")
	ahead.Store(int64(time.Hour))
	await.True(t, "the leases have expired", func() bool {
		c, m := counts(), values(t, reg)
		return c.GetDead() == 1 && c.GetReady() == 1 && m["tasks q dead"] == 1 && m["tasks q leased"] == 0
	})
}

func TestTasks_that_expire_behind_live_ones_go_though_nobody_uses_their_queue(t *testing.T) {
	store := newStore(t, "")
	var ahead atomic.Int64
	ahead.Store(-int64(time.Hour))
	f := newFixture(t, store, func(o *Options) { uncounted(o); o.setClocks = bothAhead(&ahead) })
	tasks := make([]*v1.TaskSpec, 50)
	for i := range tasks {
		if tasks[i] = spec("x"); i >= 20 {
			tasks[i].TimeToLive = durationpb.New(30 * time.Minute)
		}
	}
	f.add("listed", tasks...)
	f.add("measured", tasks...)
	require.NoError(t, f.Stop(f.ctx))

	f = newFixture(t, store, uncounted)
	await.True(t, "the list leaves them out", func() bool {
		resp, err := f.ListQueues(f.ctx, &v1.ListQueuesRequest{Namespace: "default", PageSize: 1})
		return err == nil && resp.GetQueues()[0].GetCounts().GetReady() == 20
	})
	reg := f.monitor(10, always)
	await.True(t, "the metrics leave them out", func() bool { return values(t, reg)["tasks measured ready"] == 20 })
}
