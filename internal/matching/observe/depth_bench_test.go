package observe_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// BenchmarkDepth measures what it costs to count the tasks of 100,000 queues, none of which is in memory. An operation
// is one count of them all.
func BenchmarkDepth(b *testing.B) {
	for _, c := range []struct{ partitions, tasks int }{{1, 0}, {1, 1}, {4, 1}} { // of each queue, and in each partition
		b.Run(fmt.Sprintf("partitions=%d/tasks=%d", c.partitions, c.tasks), func(b *testing.B) {
			reg := storage.NewRegistry()
			matching.RegisterFunctions(reg)
			e, err := matching.New(matching.Options{Router: matchingtest.OpenStore(b, "", reg, 3000)})
			require.NoError(b, err)
			b.Cleanup(func() { require.NoError(b, e.Stop(context.Background())) })
			f := &matchingtest.Fixture{TB: b, Engine: e, Queues: e.Queues, Ctx: context.Background()} // a test would have a minute
			var g errgroup.Group
			g.SetLimit(64)
			for i := range 100_000 {
				g.Go(func() error { return storeQueue(f, fmt.Sprintf("customer-%06d", i), c.partitions, c.tasks) })
			}
			require.NoError(b, g.Wait())
			heap := func() float64 {
				var m runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&m)
				return float64(m.HeapAlloc) / (1 << 20)
			}
			before := heap()
			shown := monitor(f)
			counted := func() float64 { return matchingtest.MetricValues(b, shown)["tasks_counted_timestamp_seconds"] }
			count := func() {
				for old := counted(); counted() == old; {
					time.Sleep(50 * time.Millisecond)
				}
			}
			count()
			report := matchingtest.ReportCPU(b)
			for b.Loop() {
				count()
			}
			report()
			b.ReportMetric(heap()-before, "MiB")
		})
	}
}

// storeQueue writes the rows that a queue with such partitions has, without loading them.
func storeQueue(f *matchingtest.Fixture, name string, partitions, tasks int) error {
	if _, err := f.CreateRow(f.Ctx, "default", name, &v1.QueueConfig{Partitions: int32(partitions)}); err != nil {
		return err
	}
	for n := range partitions {
		id := routing.Partition{Namespace: "default", Queue: name, Number: int32(n)}
		m, err := fence.Take(f.Ctx, f.Router, id)
		if err != nil {
			return err
		}
		if tasks == 0 {
			continue
		}
		var write rows.Batch
		write.Begin(id.Hash(), m.UID, m.RangeID, id.Key())
		for range tasks {
			body := rows.Body{AddedAt: f.Now(), Kind: "kind", Payload: make([]byte, 200)}
			write.PutBody(rows.Location{Priority: rows.DefaultPriority, Pass: m.NextSeq}, m.UID, m.NextSeq, body.Append(nil))
			m.Count(rows.DefaultPriority, 1)
			m.NextSeq++
		}
		m.Batch++
		write.Seal(&m)
		if _, err := f.Router.Call(f.Ctx, f.BucketOf(id), router.CallRW, fence.Write, write.Args); err != nil {
			return err
		}
	}
	return nil
}

// monitor measures the queues of a fixture all the time. It shows only one by name, so that asking for the metrics costs nothing.
func monitor(f *matchingtest.Fixture) *prometheus.Registry {
	m := depth.New(depth.Options{
		Router: f.Router, Chosen: func() bool { return true }, Load: f.LoadPartitions, Reclaim: f.ReclaimPartitions, Queues: 1, Pause: time.Millisecond,
	})
	reg := prometheus.NewRegistry()
	require.NoError(f, reg.Register(m))
	ctx, stop := context.WithCancel(context.Background())
	var run sync.WaitGroup
	run.Go(func() { m.Run(ctx) })
	f.Cleanup(func() {
		stop()
		run.Wait()
	})
	return reg
}
