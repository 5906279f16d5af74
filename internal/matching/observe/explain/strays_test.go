package explain_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
)

func keysNotMoved(f *matchingtest.Fixture) int {
	resp, err := f.ExplainQueue(f.Ctx, &v1.ExplainQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(f, err)
	for _, found := range resp.GetExplanation().GetFindings() {
		if finding.Cause(found.GetCause()) == finding.KeysNotMoved {
			return int(found.GetKeys())
		}
	}
	return 0
}

func TestExplainQueue_countsTheKeysOnTheirOldPartitions(t *testing.T) {
	for _, c := range []struct {
		from, to int32
		keys     int
		cached   bool
	}{{1, 8, 60, false}, {8, 3, 60, false}, {2, 4, 1100, true}} {
		matchingtest.ToExplain(t, &v1.QueueConfig{Partitions: c.from}, func(f *matchingtest.Fixture) {
			var keys []string
			want := 0
			for i := range c.keys {
				key := fmt.Sprint("customer-", i)
				keys = append(keys, key, key)
				if keyhome.Home(key, c.from) != keyhome.Home(key, c.to) {
					want++
				}
			}
			for chunk := range slices.Chunk(keys, 500) {
				f.Add("q", matchingtest.TasksOfKeys(chunk...)...)
			}
			require.Zero(f, keysNotMoved(f))
			f.SetPartitionCount("q", c.to)
			require.Equal(f, want, keysNotMoved(f))
			f.Purge("q")
			if c.cached {
				require.Equal(f, want, keysNotMoved(f))
				time.Sleep(time.Minute)
			}
			require.Zero(f, keysNotMoved(f))
		})
	}
}
