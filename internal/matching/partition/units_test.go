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

func TestPollerHistory_is_bounded_and_forgets(t *testing.T) {
	var h pollerHistory
	h.init(2)
	h.began("a", 1)
	h.ended("a", 2)
	h.began("b", 3)
	h.began("c", 4)
	require.Len(t, h.by, 2)
	h.began("c", pollerTTL+10)
	require.Contains(t, h.by, "c", "a was forgotten")
	require.NotContains(t, h.by, "a")
	require.Contains(t, h.by, "b", "b still waits")
}

func TestBucket(t *testing.T) {
	second := int64(time.Second)
	b := newTokenBucket(10, 1, 0, 0)
	take := func(now int64) (n int) {
		for {
			ok, at := b.ready(now)
			if !ok {
				require.Greater(t, at, now)
				return n
			}
			b.take()
			n++
		}
	}
	require.Equal(t, 1, take(0))
	require.Equal(t, 10, take(10*second), "no more than a second's")
	require.Equal(t, 0, take(10*second))
	require.Equal(t, 5, take(10*second+second/2))
	ok, at := b.ready(10*second + second/2)
	require.False(t, ok)
	ok, _ = b.ready(at)
	require.True(t, ok, "at the time that it said")
	b.setRate(0.5, at)
	take(at)
	require.Equal(t, 0, take(at+second))
	require.Equal(t, 1, take(at+2*second+1000))
	require.Equal(t, 1, take(at+100*second), "one has room however slow")
	b.setRate(0, at+100*second)
	require.Equal(t, 0, take(at+1000*second))
}
