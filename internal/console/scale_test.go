//go:build unix

package console_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime/pprof"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
)

var (
	deepQueues = flag.Int("deep-queues", 10_000, "queues for TestScale")
	deepEach   = flag.Int("deep-tasks-each", 500, "tasks in each queue for TestScale")
	deepWindow = flag.Duration("deep-window", 15*time.Second, "length of each phase of TestScale")
	deepRounds = flag.Int("deep-rounds", 2, "how often TestScale measures with and without consoles; a round takes over two minutes")
	deepFile   = flag.String("deep-profile", "", "write a processor profile of the last phase with open consoles to this `file`")
)

func processorTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func quantile(times []time.Duration, q float64) time.Duration {
	slices.Sort(times)
	return times[int(q*float64(len(times)-1))].Round(10 * time.Microsecond)
}

// TestScale_ofPagesAndOpenConsoles fails on sizes and errors only, and logs the times, which depend on the machine.
// The browsers are in the same process, so their processor time is included.
func TestScale_ofPagesAndOpenConsoles(t *testing.T) {
	tier.Declare(t, tier.Verify)
	dir := t.TempDir()
	n := consoletest.Start(t, consoletest.Protected(t), func(c *server.Config) {
		c.Memory, c.DataDir, c.Durability, c.BucketCount = false, dir, server.DurabilityInterval, server.DefaultConfig().BucketCount
		c.Matching.IdleTime = time.Hour // Otherwise all partitions would be unloaded in one of the phases.
	})
	tasks := slices.Repeat([]*v1.TaskSpec{{Kind: "job"}}, *deepEach)
	var filling errgroup.Group
	filling.SetLimit(8)
	began := time.Now()
	for i := range *deepQueues {
		filling.Go(func() error {
			_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: fmt.Sprintf("q%05d", i), Tasks: tasks})
			return err
		})
	}
	require.NoError(t, filling.Wait())
	t.Logf("%d queues with %d tasks each, after %v", *deepQueues, *deepEach, time.Since(began).Round(time.Second))

	// The overview and the list are open most often, and cost the most.
	paths := []string{"", "", "queues", "queue?queue=q00007"}
	b := n.SignIn(consoletest.RootKey)
	open := func() (closeAll func()) {
		ctx, cancel := context.WithCancel(t.Context())
		var reading sync.WaitGroup
		for i := range 20 {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL+b.Get(paths[i%len(paths)]).Find(`data-stream="/console/([^"]*)"`), nil)
			require.NoError(t, err)
			resp, err := b.Client.Do(req)
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, resp.StatusCode)
			reading.Go(func() {
				defer resp.Body.Close()
				if _, err := io.Copy(io.Discard, resp.Body); ctx.Err() == nil {
					t.Errorf("a stream has ended early: %v", err)
				}
			})
		}
		time.Sleep(2 * time.Second) // The first refresh of a page comes early and sends everything.
		return func() { cancel(); reading.Wait() }
	}
	phase := func(name string) {
		var adds []time.Duration
		began, used := time.Now(), processorTime(t)
		for time.Since(began) < *deepWindow {
			at := time.Now()
			fill(t, n, "q00001", 1)
			adds = append(adds, time.Since(at))
			time.Sleep(10 * time.Millisecond)
		}
		t.Logf("%-12s %4.1f %% of a core; %d adds, p50 %v, p99 %v", name,
			100*float64(processorTime(t)-used)/float64(time.Since(began)), len(adds), quantile(adds, 0.5), quantile(adds, 0.99))
	}
	// Adds cost several times as much as the consoles, so these are measured without them. Once a minute, the server sweeps
	// every partition and confirms that it owns it. That too costs more than the consoles, so a phase must cover whole minutes.
	quiet := func() float64 {
		const cycle = time.Minute
		began, used := time.Now(), processorTime(t)
		time.Sleep((*deepWindow + cycle - 1).Truncate(cycle))
		return 100 * float64(processorTime(t)-used) / float64(time.Since(began))
	}
	phase("settling")
	for round := range *deepRounds {
		phase("no console")
		without := quiet()
		closeAll := open()
		phase("20 consoles")
		if *deepFile != "" && round == *deepRounds-1 {
			file, err := os.Create(*deepFile)
			require.NoError(t, err)
			defer file.Close()
			require.NoError(t, pprof.StartCPUProfile(file))
		}
		with := quiet()
		pprof.StopCPUProfile()
		t.Logf("20 consoles cost %.1f %% of a core: %.1f %% with them and no adds, %.1f %% without", with-without, with, without)
		closeAll()
	}

	defer open()()
	for _, path := range []string{"", "queues", "queues?all=1", "queue?queue=q00007", "tasks", "tasks?queue=q00007", "dead", "schedules", "workers", "cluster", "access"} {
		if b.Get(path).StatusCode == http.StatusNotFound {
			continue
		}
		var times []time.Duration
		used := processorTime(t)
		for range 21 {
			at := time.Now()
			resp, err := b.Client.Get(n.URL + path)
			require.NoError(t, err)
			times = append(times, time.Since(at))
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
		}
		each := (processorTime(t) - used) / time.Duration(len(times))
		size := compressedBytes(t, n, b, path)
		t.Logf("/%-20s first byte p50 %v, p95 %v; processor time %v; %d bytes in all", path, quantile(times, 0.5), quantile(times, 0.95), each.Round(10*time.Microsecond), size)
		require.Less(t, size, 100_000)
	}
}
