package matching

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// forgetWrites makes the store acknowledge writes without keeping them while fn runs. To a partition that stays in
// memory, that is the same as a restore from a backup made before.
func forgetWrites(f *fixture) (during func(fn func())) {
	var forgetting atomic.Bool
	write := f.write
	f.write = func(bucket shard.BucketID, args []byte, done func([]byte, error)) {
		if forgetting.Load() {
			done(nil, nil)
			return
		}
		write(bucket, args, done)
	}
	return func(fn func()) {
		forgetting.Store(true)
		defer forgetting.Store(false)
		fn()
	}
}

func TestRestore_a_task_that_is_added_again_is_stored_again(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	forgetting, task := forgetWrites(f), spec("after the backup")
	f.add("q", spec("before the backup"))
	forgetting(func() { f.add("q", task) })
	require.False(t, f.add("q", task)[0].GetAlreadyAdded())
	require.EqualValues(t, 2, f.describe("q").GetCounts().GetReady())
}

func TestRestore_a_waiting_poll_gets_the_task_that_has_come_back(t *testing.T) {
	f := newFixture(t, newStore(t, ""), func(o *Options) { o.RefreshTime, o.IdleTime = time.Millisecond, 200*time.Millisecond })
	forgetting := forgetWrites(f)
	f.add("q", spec("before the backup"))
	forgetting(func() { require.Len(t, f.poll("q", 1, await.Limit, time.Hour), 1) })
	require.Len(t, f.poll("q", 1, await.Limit, time.Hour), 1)
}
