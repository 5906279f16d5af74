package partitiontest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestSweep_deletesEachIDOnce_howeverSlowWritesAre(t *testing.T) {
	const tasks, perCall = 10_000, 500
	q := New(Options{})
	root := q.At(0)
	for range tasks / perCall {
		root.Add(nil, make([]rows.Body, perCall)...)
		q.Rest()
		root.Poll(perCall, 0, func(got []Task) { root.Call(Settle(got...), nil) })
		q.Rest()
	}
	require.EqualValues(t, tasks, q.Store.Count(rows.SpaceIDs, root.UID))

	operations := 0
	q.Begin = func(w *Work) {
		takes := 10 * time.Millisecond
		if b, ok := w.What.(*partition.Batch); ok {
			operations += b.Ops
			takes = time.Second
		}
		q.Clock.After(takes, w.End)
	}
	q.Pass(time.Duration(rows.DedupWindow) + 2*time.Minute)
	require.Zero(t, q.Store.Count(rows.SpaceIDs, root.UID))
	require.InDelta(t, tasks, operations, 20)
}
