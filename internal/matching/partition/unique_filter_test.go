package partition_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestUnique_newValuesRarelyNeedARead(t *testing.T) {
	const values = 2000
	for name, completes := range map[string]bool{"growing backlog": false, "workers keep up": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, partition.Limits{RecentIDs: 512})
			begin := r.Queue.Begin
			reads := map[string]int{}
			r.Queue.Begin = func(w *partitiontest.Work) {
				reads[fmt.Sprintf("%T", w.What)]++
				begin(w)
			}
			for i := range values {
				require.True(t, r.add(withValue(i)).Items[0].Added())
				if completes {
					r.call(partitiontest.Settle(r.pollNow(1)...))
				}
			}
			for _, read := range []string{"partition.readValues", "partition.scanValues"} {
				require.Positive(t, reads[read], read)
				require.Less(t, reads[read], values/25, read)
			}
		})
	}
}

func TestUnique_noDuplicateGetsInWhileFiltersAreReplaced(t *testing.T) {
	for seed := range uint64(10) {
		rng := rand.New(rand.NewPCG(seed, 2))
		upTo := func(ms int) time.Duration { return time.Duration(rng.IntN(ms*1000)) * time.Microsecond }
		q := partitiontest.New(partitiontest.Options{Seed: seed, Settings: rigSettings, Limits: partition.Limits{RecentIDs: 64}})
		q.Begin = func(w *partitiontest.Work) {
			if w.Kind == partitiontest.Read {
				w.Look()
			}
			q.Clock.After(upTo(5), w.End)
		}
		r := q.At(0)
		var add func(value int)
		add = func(value int) {
			r.Add(func(a *partition.Add) {
				if a.Err != nil {
					add(value)
				}
			}, withValue(value))
		}
		const values = 300
		for i := range values {
			add(i)
			add(rng.IntN(i + 1))
			q.Pass(upTo(4))
			if rng.IntN(150) == 0 {
				r.Crash(rng.IntN(r.Writes() + 1))
			}
		}
		q.Pass(time.Second)
		require.EqualValues(t, values, q.Store.Count(rows.SpaceBacklog, r.UID), "seed %d", seed)
	}
}
