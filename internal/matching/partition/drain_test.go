package partition_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// fill lays a backlog into a partition's store, as adds over a time have left it, and loads the partition from there.
func fill(t *testing.T, r *partitiontest.Runner, tasks int, over time.Duration) {
	m, err := r.Queue.Store.Meta(r.ID)
	require.NoError(t, err)
	var b rows.Batch
	b.Begin(r.ID.Hash(), m.UID, m.RangeID, r.ID.Key())
	for i := range tasks {
		at := r.Now() - int64(over) + int64(over)*int64(i)/int64(tasks)
		body := rows.Body{ID: r.Queue.NewID(), AddedAt: at, Kind: "k"}
		loc := rows.Location{Priority: rows.DefaultPriority, Pass: uint64(i+1) * rows.UnitPass}
		b.PutBody(loc, m.UID, m.NextSeq, body.Append(nil))
		b.PutID(m.UID, body.ID, &rows.IDRow{Seq: m.NextSeq, AddedAt: at, Loc: loc})
		m.NextSeq++
		m.LastAdded = at
	}
	m.Count(rows.DefaultPriority, int64(tasks))
	m.Priorities[rows.DefaultPriority].Last = uint64(tasks) * rows.UnitPass
	m.Batch++
	b.Seal(&m)
	require.NoError(t, r.Queue.Store.Write(b.Args))
	r.Load()
}

// TestEvenDraining works a backlog of 200,000 tasks in 8 partitions off with 40 slow
// workers, whose polls are spread as clients spread them, and looks at
// the age of the oldest task in each partition all the time.
func TestEvenDraining_a_backlog_over_eight_partitions_keeps_the_same_age_in_all(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	const (
		partitions = 8
		workers    = 40
		perPoll    = 5
		work       = 100 * time.Millisecond // for what one poll brings
		addedOver  = 400 * time.Second
	)
	total := 200_000
	if tier.RaceDetector {
		total = 50_000
	}
	q := partitiontest.New(partitiontest.Options{
		Partitions: []int32{0, 1, 2, 3, 4, 5, 6, 7}, Settings: treeSettings, Seed: 1,
		Limits: partition.Limits{WindowTasks: 4000, RecentIDs: 1000},
	})
	for _, r := range q.All() {
		fill(t, r, total/partitions, addedOver)
	}
	// Each client polls the partition where it has the fewest polls, in turns, as Queues does.
	type client struct {
		polls []int32
		next  int32
	}
	var clients [3]client
	for i := range clients {
		clients[i].polls = make([]int32, partitions)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	done := 0
	var poll func(c *client)
	poll = func(c *client) {
		number := routing.Fewest(c.polls, c.next)
		c.polls[number]++
		c.next = (number + 1) % partitions
		q.At(number).Poll(perPoll, 10*time.Second, func(tasks []partitiontest.Task) {
			c.polls[number]--
			if len(tasks) > 0 { // all from one partition
				e := partitiontest.Settle(tasks...)
				q.At(tasks[0].Partition).Call(e, func() {
					for _, it := range e.Items {
						require.False(t, it.Lost)
					}
					done += len(tasks)
				})
			}
			q.Clock.After(work/2+time.Duration(rng.Int64N(int64(work))), func() { poll(c) })
		})
	}
	for w := range workers {
		poll(&clients[w%len(clients)])
	}
	var widest time.Duration
	for steps := 0; done < total; steps++ {
		require.Less(t, steps, 20_000, "%d of %d tasks are done", done, total)
		q.Pass(20 * time.Millisecond)
		var low, high int64
		for _, r := range q.All() {
			if oldest := r.Oldest(); oldest != 0 {
				age := q.Now() - oldest
				if low == 0 || age < low {
					low = age
				}
				high = max(high, age)
			}
		}
		widest = max(widest, time.Duration(high-low))
	}
	t.Logf("the ages of the oldest tasks differed by %v at most", widest)
	require.Less(t, widest, 10*time.Second)
}
