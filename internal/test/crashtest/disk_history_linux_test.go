package crashtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// keep adds tasks and cancels them, so that they become history. It returns their IDs.
func (v *volumes) keep(queue string, n, size int) (ids []string) {
	for range n {
		ref, err := v.client.Add(v.t.Context(), queue, switchyard.Task{Kind: "k", Payload: noise(size), KeepCompleted: time.Hour})
		require.NoError(v.t, err)
		_, err = v.client.Cancel(v.t.Context(), queue, ref.ID)
		require.NoError(v.t, err)
		ids = append(ids, ref.ID)
	}
	return ids
}

// kept counts the tasks that still have their payloads.
func (v *volumes) kept(queue string, ids []string) (n int) {
	for _, id := range ids {
		task, err := v.client.Get(v.t.Context(), queue, id)
		require.NoError(v.t, err)
		if len(task.Payload) > 0 {
			n++
		}
	}
	return n
}

func TestLowDisk_costsOnlyTheOldestHistoryOfTheLargestQueue(t *testing.T) {
	processTest(t)
	t.Parallel()
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			tier.Declare(t, tier.Verify)
			if !inNamespace(t) {
				return
			}
			// A disk of this size is low on space below 90 MiB, and until 113 MiB are free again.
			const size, left, enough = 600, 55, 113
			v := startOnVolumes(t, slices.Repeat([]int{size}, members)...)
			small := v.keep("mail", 50, 1000)
			large := v.keep("reports", 1000, 200_000)
			// Otherwise truncating the logs would be enough.
			v.fillTo(left)
			await.NoError(t, "history to be evicted", func() error {
				if v.kept("reports", large[:1]) == 1 {
					v.fillTo(left)
					return fmt.Errorf("the oldest task is kept, with %d MiB free", v.leastFree())
				}
				return nil
			})
			await.NoError(t, "the space to come back", func() error {
				if free := v.leastFree(); free < (left+enough)/2 {
					return fmt.Errorf("%d MiB are free", free)
				}
				return nil
			})
			t.Logf("%d MiB are free, and %d large tasks are kept", v.leastFree(), v.kept("reports", large))
			require.Equal(t, len(small), v.kept("mail", small))
			require.Equal(t, 300, v.kept("reports", large[700:]))
		})
	}
}

// fillTo lets another file grow on each disk until so many MiB are free.
func (v *volumes) fillTo(megabytes int64) {
	for _, disk := range v.disks {
		file, err := os.OpenFile(filepath.Join(disk, "ballast"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		require.NoError(v.t, err)
		for range v.free(disk) - megabytes {
			_, err := file.Write(make([]byte, 1<<20))
			require.NoError(v.t, err)
		}
		require.NoError(v.t, file.Close())
	}
}
