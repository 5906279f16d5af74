package sdk_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
	"github.com/switchyard-dev/switchyard/server"
)

// BenchmarkTLS compares a node with mutual TLS to one without, both on disk. Each iteration is one
// pair of runs, so use it with -benchtime 10x. It reports medians.
func BenchmarkTLS(b *testing.B) {
	for _, transport := range []string{"sdk", "grpc"} {
		for _, load := range []tlsLoad{{1, 1000, false}, {64, 100, false}, {64, 100, true}} {
			b.Run(fmt.Sprintf("%s/clients=%d/worker=%v", transport, load.clients, load.worker), func(b *testing.B) {
				var opts []switchyard.DialOption
				if transport == "grpc" {
					opts = append(opts, switchyard.WithGRPCOnly())
				}
				files := grpctest.NewCertificates(b)
				plain := load.prepare(b, server.TLSConfig{}, opts)
				encrypted := load.prepare(b, server.TLSConfig(files), append(opts, switchyard.WithTLS(mutualTLS(b, files))))
				var without, with, ratios []float64
				for b.Loop() {
					p, e := plain(), encrypted()
					without, with, ratios = append(without, p), append(with, e), append(ratios, e/p)
				}
				for unit, values := range map[string][]float64{"plain-tasks/s": without, "tls-tasks/s": with, "tls/plain": ratios} {
					slices.Sort(values)
					b.ReportMetric((values[(len(values)-1)/2]+values[len(values)/2])/2, unit)
				}
			})
		}
	}
}

// tlsLoad is a number of clients, each with its own connection, that add one task after the other.
type tlsLoad struct {
	clients, tasksEach int
	worker             bool // a worker with 64 handlers completes the tasks
}

// prepare starts a node and its clients, and returns a function that runs the load once.
func (l tlsLoad) prepare(b *testing.B, files server.TLSConfig, opts []switchyard.DialOption) (run func() (tasksPerSecond float64)) {
	dir := b.TempDir()
	address := nodeFor(b, func(c *server.Config) { c.TLS, c.Memory, c.DataDir = files, false, dir })
	dial := func() *switchyard.Client {
		client, err := switchyard.Dial(address, opts...)
		require.NoError(b, err)
		b.Cleanup(func() { _ = client.Close() })
		return client
	}
	var clients []*switchyard.Client
	for range l.clients {
		clients = append(clients, dial())
	}
	var pending sync.WaitGroup
	if l.worker {
		handler := switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { pending.Done(); return nil })
		_, stop := work(b, dial(), handler, switchyard.WorkerOptions{Concurrency: 64})
		b.Cleanup(func() { _ = stop() })
	}
	run = func() float64 {
		began := time.Now()
		for _, client := range clients {
			pending.Go(func() {
				for range l.tasksEach {
					if l.worker {
						pending.Add(1)
					}
					if _, err := client.Add(b.Context(), "q", switchyard.Task{Kind: "k", Payload: make([]byte, 256)}); err != nil {
						panic(err) // The run would wait for this task forever.
					}
				}
			})
		}
		pending.Wait()
		return float64(l.clients*l.tasksEach) / time.Since(began).Seconds()
	}
	run() // The first run connects the clients and loads the queue.
	return run
}
