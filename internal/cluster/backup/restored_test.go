package backup_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
)

func TestRestore_frozenChangesNothingUntilTheQueuesAreResumed(t *testing.T) {
	t.Parallel()
	old := start(t)
	ids := old.fill("q")
	call(old, old.PutSchedule, `"queue":"q","name":"s","spec":{"every":"86400s","task":{"kind":"k"}}`)
	old.add("paused", `"timeToLive":"3600s"`)
	call(old, old.PauseQueue, `"queue":"paused"`)
	b := old.backUp()
	n := start(t)
	n.Advance(t, 48*time.Hour)
	n.restore(b, true)
	for range 2 {
		counts := func(n *node) string { return call(n, n.DescribeQueue, `"queue":"q"`).GetCounts().String() }
		assert.Equal(t, counts(old), counts(n))
		n.Advance(t, 48*time.Hour)
		assert.Equal(t, old.states("q"), n.states("q"))
		for name, id := range ids {
			state := func(n *node) v1.TaskState { return call(n, n.GetTask, `"queue":"q","id":%q`, id).GetTask().GetState() }
			assert.Equal(t, state(old), state(n), name)
		}
		assert.True(t, n.add("q", window).GetMerged())
		assert.Len(t, n.states("paused"), 1)
	}

	assert.Len(t, call(n, n.ResumeRestored, "").GetQueues(), 1)
	n.Advance(t, time.Hour)
	states := n.states("q")
	for name, want := range map[string]string{"mortal": "", "dead": "", "leased": "READY", "delayed": "READY", "retrying": "READY"} {
		assert.Equal(t, want, states[ids[name]], name)
	}
	assert.False(t, n.add("q", window).GetMerged())
	assert.Empty(t, n.states("paused"))
	assert.True(t, call(n, n.DescribeQueue, `"queue":"paused"`).GetQueue().GetPaused())
}

func TestRestore_frozenHoldsOldOperationsAndRunsNewOnes(t *testing.T) {
	t.Parallel()
	old := start(t)
	for range 100 {
		old.add("q", `"timeToLive":"3600s"`)
	}
	call(old, old.CreateQueue, `"queue":"rescued"`)
	call(old, old.UpdateTasks, `"queue":"q","filter":{"kinds":["k"]},"action":"TASK_ACTION_CANCEL","rateLimit":1`)
	b := old.backUp()
	n := start(t)
	n.restore(b, true)
	for range 5 {
		n.Advance(t, time.Hour)
	}
	call(n, n.UpdateTasks, `"queue":"q","filter":{"kinds":["k"]},"action":"TASK_ACTION_MOVE","toQueue":"rescued"`)
	await.True(t, "all tasks are moved", func() bool { return len(n.states("rescued")) == int(b.counts.GetTasks()) })
}

func TestRestore_sequenceNumbersNeverGoBack(t *testing.T) {
	t.Parallel()
	last := map[string]uint64{}
	add := func(n *node, queues ...string) {
		for _, q := range queues {
			next := n.add(q, `"key":"ann"`).GetSequence()
			assert.Greater(t, next, last[q], q)
			assert.Less(t, next, uint64(1)<<53)
			last[q] = next
		}
	}
	n := start(t)
	add(n, "kept", "resized")
	b := n.backUp()
	n.finish("resized")
	call(n, n.UpdateQueue, `"queue":"resized","config":{"partitions":9}`)
	add(n, "kept", "resized", "later")
	// The same backup twice, and then one of the restored store.
	for i := range 3 {
		if i == 2 {
			b = n.backUp()
			add(n, "kept", "latest")
		}
		n = start(t).restore(b, false)
		add(n, "kept", "resized", "later")
	}
	add(n, "latest")
}

func TestRestore_replacesEmptyQueuesWithAnyBucketCount(t *testing.T) {
	t.Parallel()
	old := start(t)
	old.fill("q")
	for _, buckets := range []int{3, 8} {
		n := start(t, func(c *server.Config) { c.BucketCount = buckets })
		call(n, n.CreateQueue, `"queue":"own","config":{"maxAttempts":7}`)
		n.add("q")
		n.finish("q")
		call(n, n.UpdateQueue, `"queue":"q","config":{"partitions":9}`)
		call(n, n.DescribeQueue, `"queue":"q"`)
		n.restore(old.backUp(), false)
		assert.Equal(t, old.states("q"), n.states("q"))
		assert.Contains(t, old.states("q"), n.finish("q"))
		n.add("q")
		assert.EqualValues(t, 7, call(n, n.DescribeQueue, `"queue":"own"`).GetQueue().GetConfig().GetMaxAttempts())
	}
}

func TestWait_endsWithARestoreOrAnAbort(t *testing.T) {
	t.Parallel()
	wait := func(c *server.Config) { c.Restore.Wait = true }
	n := start(t, wait)
	require.ErrorContains(t, n.open(), "waits for a restore")
	assert.True(t, call(n, n.AbortRestore, "").GetWasWaiting())
	n.awaitOpen()
	start(t, wait).restore(n.backUp(), false)
}
