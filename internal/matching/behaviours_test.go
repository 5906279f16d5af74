package matching_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// testdata/behaviours.md says which test holds which behaviour; each of them exists.
func TestBehaviours_the_tests_that_the_docs_name_are_there(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	const repo = "../.."
	tests := map[string]bool{}
	require.NoError(t, filepath.WalkDir(repo, func(file string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == ".git" || (d.Name() == "bench" || d.Name() == "bin") && filepath.Dir(file) == repo) {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(file, "_test.go") {
			return nil
		}
		text, err := os.ReadFile(file)
		if os.IsNotExist(err) {
			return nil
		}
		dir, rel := filepath.Rel(repo, filepath.Dir(file))
		if rel != nil {
			return rel
		}
		for _, m := range regexp.MustCompile(`(?m)^func ((?:Test|Benchmark|Fuzz)\w+)\(`).FindAllSubmatch(text, -1) {
			for d := filepath.ToSlash(dir); ; d = path.Dir(d) { // a package stands for those below it, too
				tests[d+" "+string(m[1])] = true
				if d == "." {
					break
				}
			}
		}
		return err
	}))
	text, err := os.ReadFile(filepath.Join("testdata", "behaviours.md"))
	require.NoError(t, err)
	n := 0
	comparing := false // the second column of this table describes Switchyard instead of naming a package
	for _, line := range strings.Split(string(text), "\n") {
		comparing = comparing && line != "" || strings.HasSuffix(line, "| here | test |")
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| behaviour") || strings.HasSuffix(line, "| here | test |") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "|"), "|")
		require.Len(t, cells, 3, line)
		dir := strings.Trim(cells[1], " `")
		if comparing {
			dir = "."
		}
		for _, name := range strings.Split(cells[2], ",") {
			name = strings.Trim(name, " `")
			require.True(t, tests[dir+" "+name], "%s has no test %q (%s)", dir, name, cells[0])
			n++
		}
	}
	require.Greater(t, n, 100)
}

func TestParent_equals_the_vectors(t *testing.T) {
	var vectors struct{ Parent map[string][]int32 }
	text, err := os.ReadFile("testdata/partition_tree.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &vectors))
	all := vectors.Parent[fmt.Sprint(routing.TreeDegree)]
	require.Greater(t, len(all), 100)
	for n, want := range all {
		parent, ok := routing.Parent(int32(n))
		require.Equal(t, want >= 0, ok, "partition %d", n)
		if ok {
			require.Equal(t, want, parent, "partition %d", n)
		}
	}
	for _, n := range []int32{-1, routing.MaxPartitions} {
		_, ok := routing.Parent(n)
		require.False(t, ok, "no partition can have the number %d", n)
	}
}

func TestIdle_descriptions_do_not_keep_a_partition_in_memory_but_a_poll_does(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) { o.IdleTime = 100 * time.Millisecond })
	ctx, endPoll := context.WithCancel(f.Ctx)
	defer endPoll()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = f.PollTasks(ctx, matchingtest.PollRequest("q", 1, 10*time.Minute)) // it is cancelled
	}()
	await.True(t, "the poll waits", func() bool {
		o := f.Present(routing.Root("default", "q"))
		return o != nil && o.Status.Waiting.Load() == 1
	})
	o := f.Present(routing.Root("default", "q"))
	// Another queue that goes idle shows that enough time has passed, however busy the machine is.
	for range 3 {
		f.Add("idle", matchingtest.Spec("x"))
		await.True(t, "the other queue is unloaded", func() bool { return !f.IsLoaded("idle", 0) })
	}
	require.True(t, o == f.Present(routing.Root("default", "q")), "it stays in memory while the poll waits")
	endPoll()
	<-done
	await.True(t, "it is unloaded", func() bool {
		_, err := f.DescribePartition(f.Ctx, &v1.DescribePartitionRequest{Namespace: "default", Queue: "q", OnlyIfLoaded: true})
		require.NoError(t, err)
		return !f.IsLoaded("q", 0)
	})
}

func TestOverload_what_is_beyond_a_partitions_limits_is_refused_at_once(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), func(o *matching.Options) {
		o.Limits = partition.Limits{WaitingPolls: 2, PendingCalls: 5, PendingBytes: 1, BatchBytes: 1, WritesInFlight: 1}
	})
	f.MakeQueue("q", 1)
	write := f.Write
	var gate sync.RWMutex // of writes
	f.Write = func(b shard.BucketID, args []byte, done func([]byte, error)) {
		go func() {
			gate.RLock()
			defer gate.RUnlock()
			write(b, args, done)
		}()
	}
	ctx, stop := context.WithCancel(f.Ctx)
	polls := make(chan error, 3)
	for range 3 {
		go func() {
			_, err := f.PollTasks(ctx, matchingtest.PollRequest("q", 1, 10*time.Minute))
			polls <- err
		}()
	}
	require.Equal(t, reason.Overloaded, reason.Of(<-polls), "the third poll")
	stop()
	<-polls
	<-polls

	gate.Lock()
	adds := make(chan error, 1000)
	n := 0
	for refused := false; !refused; n++ {
		go func() {
			_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
			adds <- err
		}()
		select {
		case err := <-adds:
			require.Equal(t, reason.Overloaded, reason.Of(err), "%v after %d", err, n)
			refused = true
		case <-time.After(10 * time.Millisecond):
			require.Less(t, n, 1000)
		}
	}
	gate.Unlock()
	taken := 0
	for range n - 1 { // the others
		if err := <-adds; err == nil {
			taken++
		} else {
			require.Equal(t, reason.Overloaded, reason.Of(err))
		}
	}
	require.GreaterOrEqual(t, taken, 5, "those that waited")
	require.EqualValues(t, taken, f.Describe("q").GetCounts().GetReady())
}
