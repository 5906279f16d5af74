package matching

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestPurge_writes_its_first_removals_before_it_has_read_many_tasks(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.add("q", someTasks(7*firstChunk, true)...)
	o := f.present(routing.Root("default", "q"))
	before := o.written.Load()
	resp, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 7*firstChunk, resp.GetPurged())
	require.GreaterOrEqual(t, o.written.Load()-before, uint64(3), "chunks of one, two and four times the first")
}
