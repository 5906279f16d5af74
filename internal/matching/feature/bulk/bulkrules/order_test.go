package bulkrules

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// idView is a view of the ids of some tasks, which are sorted by id. It counts the rows that are read.
type idView struct {
	rows.View
	tasks []added
	read  int
}

func (v *idView) Scan(_ keyspace.Space, from, _ []byte, _ bool, fn func(key, value []byte) bool) error {
	first, _ := slices.BinarySearchFunc(v.tasks, from[8:], func(t added, key []byte) int { return bytes.Compare(t.id[:], key) })
	for _, t := range v.tasks[first:] {
		row := rows.IDRow{Seq: t.seq, Loc: rows.Location{Deferred: true}}
		if v.read++; !fn(rows.AppendIDKey(nil, 1, t.id), row.Append(nil)) {
			break
		}
	}
	return nil
}

func TestOrder_listsMoreTasksThanItHoldsOrReadsAtOnceAlthoughItIsLost(t *testing.T) {
	const stored, before, limit = orderRows + 2*orderChunk, orderRows + 100, 5000
	random, all := rand.NewChaCha8([32]byte{}), make([]added, stored)
	for i := range all {
		all[i].seq = uint64(i + 1)
		_, _ = random.Read(all[i].id[:])
	}
	v := &idView{tasks: slices.SortedFunc(slices.Values(all), func(a, b added) int { return bytes.Compare(a.id[:], b.id[:]) })}
	var got []added
	o := &Order{limit: limit}
	for from, step := uint64(0), 0; from < before; step++ {
		require.Less(t, step, 100)
		if step%7 == 6 {
			o = &Order{limit: limit}
		}
		v.read = 0
		tasks, to, err := o.list(v, 1, from, before, "")
		require.NoError(t, err)
		require.LessOrEqual(t, v.read, orderRows)
		require.Less(t, len(o.tasks), 2*limit)
		if len(tasks) > 3000 {
			tasks, to = tasks[:3000], tasks[3000].seq
		}
		got, from = append(got, tasks...), max(from, to)
	}
	require.True(t, slices.Equal(all[:before-1], got))
}
