package switchyard_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// BenchmarkNoisyNeighbour measures the adds of one namespace alone, beside a namespace that floods at its quota, and
// beside the same flood without a quota. The three take turns, so that what disturbs one disturbs all.
func BenchmarkNoisyNeighbour(b *testing.B) {
	for _, nodes := range []int{1, 3} {
		b.Run(fmt.Sprint("nodes=", nodes), func(b *testing.B) {
			address := startNodes(b, nodes, true)
			dial := func(namespace string) *switchyard.Client {
				c, err := switchyard.Dial(address, switchyard.WithNamespace(namespace))
				require.NoError(b, err)
				b.Cleanup(func() { c.Close() })
				_, err = c.Add(b.Context(), "q", neighbourTask)
				require.NoError(b, err)
				return c
			}
			quiet := dial("quiet")
			_, err := v1.NewNamespaceServiceClient(quiet.Conn()).CreateNamespace(b.Context(),
				&v1.CreateNamespaceRequest{Namespace: "limited", Quotas: &v1.Resources{AddsPerSecond: new(int64(1000))}})
			require.NoError(b, err)
			turns := []*neighbour{{name: "alone"}, {name: "quota", client: dial("limited")}, {name: "noquota", client: dial("free")}}
			for b.Loop() {
				for _, n := range turns {
					n.turn(b, quiet)
				}
				turns[0], turns[1] = turns[1], turns[0] // both follow the unlimited flood equally often
			}
			for _, n := range turns {
				slices.Sort(n.took)
				b.ReportMetric(n.took[len(n.took)*99/100].Seconds()*1000, n.name+"-p99-ms")
				if n.client != nil {
					b.ReportMetric(float64(n.added)/n.time.Seconds(), n.name+"-flood/s")
				}
			}
		})
	}
}

var neighbourTask = switchyard.Task{Kind: "k", Payload: make([]byte, 256)}

type neighbour struct {
	name   string
	client *switchyard.Client // nil does not flood
	took   []time.Duration    // by the adds of the quiet namespace
	added  int64
	time   time.Duration
}

// turn floods for three seconds. The first one, with the burst that a quota allows, is not measured.
func (n *neighbour) turn(b *testing.B, quiet *switchyard.Client) {
	ctx, cancel := context.WithCancel(b.Context())
	var flood sync.WaitGroup
	defer flood.Wait()
	defer cancel()
	var added atomic.Int64
	for range 64 {
		flood.Go(func() {
			for n.client != nil && ctx.Err() == nil {
				results, _ := n.client.AddMany(ctx, "q", slices.Repeat([]switchyard.Task{neighbourTask}, 10))
				added.Add(int64(len(results)))
			}
		})
	}
	time.Sleep(time.Second)
	added.Store(0)
	began := time.Now()
	for tick := time.Tick(5 * time.Millisecond); time.Since(began) < 2*time.Second; <-tick {
		start := time.Now()
		_, err := quiet.Add(ctx, "q", neighbourTask)
		require.NoError(b, err)
		n.took = append(n.took, time.Since(start))
	}
	n.added += added.Load()
	n.time += time.Since(began)
}
