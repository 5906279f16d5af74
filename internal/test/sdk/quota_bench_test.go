package sdk_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// BenchmarkNoisyNeighbour measures the adds of one namespace alone, and beside one that uses all of its quota: steadily, by
// flooding through the SDK, and by flooding without a pause after refusals. They take turns, so that what disturbs one disturbs all.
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
			limited, tasks := dial("limited"), slices.Repeat([]switchyard.Task{neighbourTask}, 10)
			add := func(ctx context.Context) int {
				results, _ := limited.AddMany(ctx, "q", tasks)
				return len(results)
			}
			pace := time.Tick(9900 * time.Microsecond) // drifts against the quiet namespace's ticks
			turns := []*neighbour{
				{name: "alone"},
				{name: "steady", add: func(ctx context.Context) int {
					select {
					case <-pace:
						return add(ctx)
					case <-ctx.Done():
						return 0
					}
				}},
				{name: "flood", add: add},
				{name: "rude", add: addWithoutSDK(b, address)},
			}
			for b.Loop() {
				for _, n := range turns {
					n.turn(b, quiet)
				}
			}
			for _, n := range turns {
				slices.Sort(n.took)
				b.ReportMetric(n.took[len(n.took)*99/100].Seconds()*1000, n.name+"-p99-ms")
				if n.add != nil {
					b.ReportMetric(float64(n.added)/n.time.Seconds(), n.name+"-adds/s")
				}
			}
		})
	}
}

var neighbourTask = switchyard.Task{Kind: "k", Payload: make([]byte, 256)}

func addWithoutSDK(b *testing.B, address string) func(context.Context) int {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(b, err)
	b.Cleanup(func() { conn.Close() })
	req := &v1.AddTasksRequest{Namespace: "limited", Queue: "q", Tasks: slices.Repeat([]*v1.TaskSpec{{Kind: "k", Payload: neighbourTask.Payload}}, 10)}
	return func(ctx context.Context) (added int) {
		resp, _ := v1.NewTaskServiceClient(conn).AddTasks(ctx, req)
		for _, r := range resp.GetResults() {
			if r.GetError() == nil {
				added++
			}
		}
		return added
	}
}

type neighbour struct {
	name  string
	add   func(context.Context) int // returns how many tasks it has added; nil for no neighbour
	took  []time.Duration           // by the adds of the quiet namespace
	added int64
	time  time.Duration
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
			for n.add != nil && ctx.Err() == nil {
				added.Add(int64(n.add(ctx)))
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
