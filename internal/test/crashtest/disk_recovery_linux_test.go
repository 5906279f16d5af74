package crashtest

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/steps"
)

// volumes is a replica set whose members each have a small disk to themselves.
type volumes struct {
	t      *testing.T
	nodes  harness.Cluster
	disks  []string
	client *switchyard.Client
	// refusals is how many awaitRefusal has seen.
	refusals int
}

// startOnVolumes starts a member for each size.
func startOnVolumes(t *testing.T, megabytes ...int) *volumes {
	nodes, err := harness.NewCluster(harness.Program(t), t.TempDir(), harness.Layout{Members: len(megabytes)})
	require.NoError(t, err)
	v := &volumes{t: t, nodes: nodes}
	var addresses []string
	for i, n := range nodes {
		disk := smallDisk(t, megabytes[i])
		n.Set("DATA_DIR=" + filepath.Join(disk, "data"))
		v.disks = append(v.disks, disk)
		addresses = append(addresses, n.Addr)
	}
	t.Cleanup(nodes.Close)
	require.NoError(t, nodes.Start(t.Context()))
	v.client, err = switchyard.Dial(strings.Join(addresses, ","), switchyard.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	t.Cleanup(func() { _ = v.client.Close() })
	return v
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // It never fails.
	return b
}

func (v *volumes) add(queue string, n, size int) error {
	tasks := make([]switchyard.Task, n)
	for i := range tasks {
		tasks[i] = switchyard.Task{Kind: "k", Payload: noise(size), MaxAttempts: switchyard.UnlimitedAttempts}
	}
	_, err := v.client.AddMany(v.t.Context(), queue, tasks)
	return err
}

func (v *volumes) full() bool { return errors.Is(v.add("probe", 1, 1), switchyard.ErrDiskFull) }

// staysFull reports whether adds are refused for longer than it takes to truncate the log.
func (v *volumes) staysFull() bool {
	for began := time.Now(); time.Since(began) < 8*time.Second; {
		if !v.full() {
			return false
		}
		time.Sleep(100 * time.Millisecond)
	}
	return true
}

func (v *volumes) work(opts switchyard.WorkerOptions, handle switchyard.HandlerFunc) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	opts.StopTimeout = time.Millisecond
	opts.FlushTimeout = time.Millisecond
	var running sync.WaitGroup
	running.Go(func() { _ = switchyard.NewWorker(v.client, "q", handle, opts).Run(ctx) }) // Results may be left.
	stop = func() {
		cancel()
		running.Wait()
	}
	v.t.Cleanup(stop)
	return stop
}

func (v *volumes) restart() {
	for _, n := range v.nodes {
		n.Kill()
	}
	require.NoError(v.t, v.nodes.Start(v.t.Context()))
}

// leastFree returns the free MiB of the fullest disk.
func (v *volumes) leastFree() int64 {
	least := int64(1 << 20)
	for _, disk := range v.disks {
		least = min(least, v.free(disk))
	}
	return least
}

// free returns the free MiB of a disk.
func (v *volumes) free(disk string) int64 {
	var stat syscall.Statfs_t
	require.NoError(v.t, syscall.Statfs(disk, &stat))
	return int64(stat.Bavail) * stat.Bsize >> 20
}

// filler is a backlog that fills the disks while a worker runs it, and the command that frees them.
type filler struct {
	// tasks is the size of the backlog. With 0, tasks of payload bytes are added for as long as there is space.
	tasks, payload int
	handle         switchyard.HandlerFunc
	command        string
	// shared gives half of these tasks to another queue, which stays.
	shared bool
}

const (
	deleteQueue = "queue delete q --force --yes"
	purgeQueue  = "queue purge q --yes"
)

var fillers = map[string]filler{
	"results": {tasks: 2000, command: deleteQueue, handle: func(_ context.Context, job *switchyard.Job) error {
		time.Sleep(10 * time.Millisecond)
		job.SetResult(switchyard.BytesValue(noise(200_000)))
		return nil
	}},
	"steps": {tasks: 5000, command: deleteQueue, handle: func(ctx context.Context, _ *switchyard.Job) error {
		_, err := steps.Run(ctx, "large", func(context.Context) ([]byte, error) { return noise(100_000), nil })
		return err
	}},
	"checkpoints": {tasks: 5000, command: purgeQueue, handle: func(ctx context.Context, job *switchyard.Job) error {
		return errors.Join(job.SetCheckpoint(ctx, switchyard.BytesValue(noise(60_000))), switchyard.Snooze(time.Hour))
	}},
	"errors": {payload: 2000, command: purgeQueue, handle: func(context.Context, *switchyard.Job) error {
		return errors.New(base64.StdEncoding.EncodeToString(noise(3000)))
	}},
	"snoozes":    {payload: 10_000, command: purgeQueue, handle: snooze},
	"purgeHalf":  {payload: 10_000, command: purgeQueue, handle: snooze, shared: true},
	"deleteHalf": {payload: 10_000, command: deleteQueue, handle: snooze, shared: true},
}

func snooze(context.Context, *switchyard.Job) error { return switchyard.Snooze(time.Millisecond) }

func TestFullDisk_recoversWithTheDocumentedCommands(t *testing.T) {
	processTest(t)
	t.Parallel()
	for name, f := range fillers {
		for _, members := range []int{1, 3} {
			t.Run(fmt.Sprint(name, "-", members), func(t *testing.T) {
				if members > 1 || name != "results" {
					tier.Declare(t, tier.Verify)
				}
				if inNamespace(t) {
					startOnVolumes(t, slices.Repeat([]int{200}, members)...).fillAndRecover(f)
				}
			})
		}
	}
}

func (v *volumes) fillAndRecover(f filler) {
	t := v.t
	if f.tasks > 0 {
		require.NoError(t, v.add("q", f.tasks, 1))
	}
	stop := v.work(switchyard.WorkerOptions{Concurrency: 4}, f.handle)
	for !v.staysFull() {
		for f.tasks == 0 && v.add("q", 100, f.payload) == nil {
			if f.shared && v.add("stays", 100, f.payload) != nil {
				break
			}
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Logf("full, with %d MiB free", v.leastFree())
	stop()
	v.restart()
	out, err := v.nodes[0].Run(t.Context(), strings.Fields(f.command+" --timeout 1m")...)
	require.NoError(t, err, out)
	t.Logf("after the command, %d MiB are free", v.leastFree())
	await.NoError(t, "the space to come back", func() error {
		if free := v.leastFree(); free < 45 {
			return fmt.Errorf("%d MiB are free", free)
		}
		return v.add("other", 1, 1)
	})
}

func TestFullDisk_purgesSmallTasksWhoseTombstonesDoNotFitAtOnce(t *testing.T) {
	processTest(t)
	tier.Declare(t, tier.Verify)
	if !inNamespace(t) {
		return
	}
	v := startOnVolumes(t, 100)
	for !v.staysFull() {
		var err error
		for err == nil {
			err = v.add("q", 500, 300)
		}
	}
	out, err := v.nodes[0].Run(t.Context(), strings.Fields(purgeQueue+" --timeout 10m")...)
	require.NoError(t, err, out)
	v.restart()
	await.NoError(t, "the space to come back", func() error { return v.add("other", 1, 1) })
}

func TestFullDisk_runsNothingAgainThatHadToWait(t *testing.T) {
	processTest(t)
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	const timeout = 3 * time.Second
	v := startOnVolumes(t, 200)
	kinds := []string{"result", "result", "result", "step", "checkpoint", "plain"}
	var ids []string
	for _, kind := range kinds {
		added, err := v.client.Add(t.Context(), "q", switchyard.Task{Kind: kind, MaxAttempts: 1, Timeout: timeout})
		require.NoError(t, err)
		ids = append(ids, added.ID)
	}
	ballast := fill(t, v.disks[0])
	await.True(t, "a full disk", v.full)

	var runs atomic.Int32
	compute := func(context.Context) ([]byte, error) {
		runs.Add(1)
		return noise(20_000), nil
	}
	v.work(switchyard.WorkerOptions{Concurrency: 3, LeaseTime: timeout}, func(ctx context.Context, job *switchyard.Job) error {
		if job.Kind == "step" {
			if _, err := steps.Run(ctx, "large", compute); err != nil {
				return err
			}
			return steps.Do(ctx, "next", context.Context.Err)
		}
		data, _ := compute(ctx)
		switch job.Kind {
		case "checkpoint":
			return job.SetCheckpoint(ctx, switchyard.BytesValue(data))
		case "result":
			job.SetResult(switchyard.BytesValue(data))
		}
		return nil
	})
	hasState := func(id, state string) bool {
		out, _ := v.nodes[0].Run(t.Context(), "task", "get", "q", id, "-o", "json")
		return strings.Contains(out, `"state": "`+state)
	}
	await.True(t, "the task without a result", func() bool { return hasState(ids[5], "completed") })
	explanation, _ := v.nodes[0].Run(t.Context(), "explain", "q", "-o", "json") // It fails for a queue in trouble.
	require.Contains(t, explanation, `"disk_full"`)
	time.Sleep(2 * timeout)
	for _, id := range ids[:5] {
		require.True(t, hasState(id, "leased"))
	}
	require.NoError(t, os.Remove(ballast))
	for i, id := range ids {
		await.True(t, kinds[i], func() bool { return hasState(id, "completed") })
	}
	require.EqualValues(t, len(kinds), runs.Load())
}
