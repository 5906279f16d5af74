package partition

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Tests of parts that a partition does not show. Those of the whole are in package partition_test.

func TestRecentIDs_never_call_a_stored_id_new(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 3))
		var r recentIDs
		var floor routing.TaskID
		binary.BigEndian.PutUint64(floor[:], 100)
		r.init(16, floor)
		stored := map[routing.TaskID]bool{}
		for i := range 2000 {
			var id routing.TaskID
			binary.BigEndian.PutUint64(id[:], uint64(max(0, i+100-rng.IntN(60))))
			if _, ok := r.get(id); !ok && !r.mayBeStored(id) && stored[id] {
				t.Fatalf("seed %d: id %v is stored and taken for new", seed, id)
			}
			r.add(id, int64(i))
			stored[id] = true
			require.LessOrEqual(t, len(r.cur)+len(r.prev), 16+1)
		}
	}
}

func TestStats_rates_are_of_the_last_30_seconds(t *testing.T) {
	var s stats
	now := int64(1_700_000_000 * 1e9)
	s.init(now)
	for range 60 {
		now += int64(time.Second)
		s.count(now, StatAdded, 10)
	}
	require.InDelta(t, 10, s.rate(now, StatAdded), 1)
	now += int64(time.Minute)
	require.Zero(t, s.rate(now, StatAdded))
	require.EqualValues(t, 600, s.total[StatAdded])
}

func TestWorkerLoad_has_the_oldest_leases_first(t *testing.T) {
	var w WorkerLoad
	for i := range 100 {
		w.hold(time.Duration(i * 37 % 100))
	}
	require.Equal(t, 100, w.Held)
	require.Len(t, w.HeldFor, DescribedLeases)
	for i, age := range w.HeldFor {
		require.EqualValues(t, 99-i, age)
	}
}
