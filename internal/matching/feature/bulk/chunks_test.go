package bulk_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestPurge_writes_its_first_removals_before_it_has_read_many_tasks(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	var writes atomic.Uint64
	write := f.Write
	f.Write = func(b shard.BucketID, args []byte, done func([]byte, error)) { writes.Add(1); write(b, args, done) }
	f.Add("q", matchingtest.SomeTasks(7*background.FirstChunk, true)...)
	before := writes.Load()
	resp, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 7*background.FirstChunk, resp.GetPurged())
	require.GreaterOrEqual(t, writes.Load()-before, uint64(3), "chunks of one, two and four times the first")
}
