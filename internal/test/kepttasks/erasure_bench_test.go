package kepttasks

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// latencies adds 50 tasks a second for as long as a function runs, and returns the 99th percentile of the adds.
func (a *app) latencies(during func()) (p99 time.Duration) {
	var mu sync.Mutex
	var all []time.Duration
	var calls sync.WaitGroup
	ctx, stop := context.WithCancel(a.t.Context())
	calls.Go(func() {
		for pace.Sleep(ctx, 20*time.Millisecond) {
			calls.Go(func() {
				began := time.Now()
				_, err := a.Add(a.t.Context(), queues[0], switchyard.Task{Kind: "order"})
				assert.NoError(a.t, err)
				mu.Lock()
				defer mu.Unlock()
				all = append(all, time.Since(began))
			})
		}
	})
	during()
	stop()
	calls.Wait()
	slices.Sort(all)
	return all[len(all)*99/100]
}

func BenchmarkErasure(b *testing.B) {
	a := start(b, harness.Layout{Members: 3})
	a.tenants = 100
	a.work()
	for a.orders < 1_000_000 {
		refs := a.add(5000)
		a.await(refs[len(refs)-100:])
	}
	time.Sleep(20 * time.Second) // The compactions of the load come to an end.
	for tenant := 0; b.Loop(); tenant++ {
		var e switchyard.Erasure
		var err error
		before := a.latencies(func() { time.Sleep(20 * time.Second) })
		erasing := a.latencies(func() {
			e, err = a.Queues().Erase(b.Context(), switchyard.EraseOptions{Filter: switchyard.TaskFilter{FairnessKey: fmt.Sprint("tenant-", tenant)}})
		})
		require.NoError(b, err)
		require.EqualValues(b, 10_000, e.Erased)
		cleaning := a.latencies(func() { e, err = a.Queues().WaitErasure(b.Context(), e.ID) })
		require.NoError(b, err)
		b.Logf("erasing took %v, and cleaning %v; the p99 of adds was %v before, %v while erasing, and %v while cleaning",
			e.ErasedAt.Sub(e.StartedAt), e.EndedAt.Sub(e.ErasedAt), before, erasing, cleaning)
	}
}
