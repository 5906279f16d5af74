package partition_test

import (
	"encoding/binary"
	"fmt"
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

func TestPolls_that_wait_are_served_in_the_order_in_which_they_came(t *testing.T) {
	r := newRig(t, partition.Limits{})
	var polls []*partition.Poll
	for range 5 {
		polls = append(polls, r.Poll(1, time.Hour, nil))
		r.rest()
	}
	r.Do(partition.CancelPoll{Poll: polls[1]})
	for i, p := range polls {
		if i == 1 {
			require.Empty(t, p.Granted, "it was cancelled")
			continue
		}
		require.False(t, partitiontest.Answered(p))
		r.addAt(0)
		require.True(t, partitiontest.Answered(p), "poll %d", i)
		require.Len(t, p.Granted, 1)
	}
}

// Were each of them looked at for each match, this would take hours.
func TestMatch_among_many_tasks_and_polls_that_wait_and_may_not_meet_takes_no_longer(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	const n = 50_000
	r := newRig(t, partition.Limits{WindowTasks: 3 * n, WindowBytes: 1 << 30, WaitingPolls: 2 * n, RecentIDs: 4 * n})
	r.setLimits(partition.Fairness{KeyLimit: ptr(0.0), Keys: map[string]partition.KeySetting{"free": {Limit: ptr(1e9)}}})
	for i := 0; i < n; i += 1000 {
		var shares []taskShare
		for k := range 1000 {
			shares = append(shares, taskShare{key: fmt.Sprint(i + k)})
		}
		r.addShares(shares...)
	}
	var polls []*partition.Poll
	for range n {
		p := &partition.Poll{Max: 1, Identity: "w"}
		r.Step(p)
		polls = append(polls, p)
	}
	r.rest()
	require.False(t, partitiontest.Answered(polls[0]))
	for i, p := range polls[:1000] {
		r.Queue.Pass(time.Millisecond)
		r.addShares(taskShare{key: "free"})
		require.True(t, partitiontest.Answered(p), "poll %d", i)
	}
}

// BenchmarkMatch is the cost of one match, add, lease and completion, in the partition
// alone, while many tasks wait, of one key or of as many keys, or many polls, or as many
// of both, which may not meet because the tasks' keys are stopped.
func BenchmarkMatch(b *testing.B) {
	for _, what := range []string{"tasks", "keys", "polls", "both"} {
		for _, n := range []int{10, 1000, 100_000} {
			b.Run(fmt.Sprintf("waiting=%s/n=%d", what, n), func(b *testing.B) { benchMatch(b, what, n) })
		}
	}
}

func benchMatch(b *testing.B, what string, n int) {
	payload := make([]byte, 64)
	limits := partition.Limits{WindowTasks: 300_000, WindowBytes: 1 << 30, WaitingPolls: 200_000, FairnessKeys: 200_000}
	meta := rows.NewMeta(1)
	now := time.Now().UnixNano()
	c := partition.New(now, now, routing.Partition{Namespace: "n", Queue: "q"}, partition.DefaultSettings(), limits, partition.Forwarding{Off: true}, rand.New(rand.NewPCG(1, 1)), rows.Loaded{Meta: meta, NoTimers: true})
	if what == "both" {
		c.Step(partition.Configure{Settings: partition.Settings{LeaseTime: time.Minute, MaxAttempts: 1, Fairness: partition.Fairness{KeyLimit: ptr(0.0), Keys: map[string]partition.KeySetting{"": {Limit: ptr(1e9)}}}}})
	}
	var w partition.Work
	step := func() {
		for again := true; again; {
			c.Ready(&w)
			again = len(w.Batches) > 0
			for _, b := range w.Batches {
				c.Step(partition.Written{Batch: b})
			}
			w.Reset()
		}
	}
	seq := uint64(0)
	add := func(key string) {
		seq++
		now++
		c.Advance(now, now)
		var id routing.TaskID
		binary.BigEndian.PutUint64(id[:], uint64(now))
		binary.BigEndian.PutUint64(id[8:], seq)
		t := rows.Body{ID: id, AddedAt: now, Kind: "kind", Payload: payload, FairKey: key}
		a := &partition.Add{Items: []partition.AddItem{{ID: id, AddedAt: now, Body: t.Append(make([]byte, 0, 160))}}}
		c.Step(a)
	}
	var polls []*partition.Poll
	poll := func() {
		p := &partition.Poll{Max: 1, Identity: "w"}
		c.Step(p)
		polls = append(polls, p)
	}
	key := func() string {
		if what == "keys" {
			return fmt.Sprint(seq % uint64(n))
		}
		return ""
	}
	for i := range n {
		switch what {
		case "both":
			add(fmt.Sprint(i))
			poll()
		case "polls":
			poll()
		default:
			add(key())
		}
	}
	step()
	b.ResetTimer()
	for range b.N {
		add(key())
		poll()
		step()
		p := polls[0]
		if polls = polls[1:]; len(p.Granted) != 1 {
			b.Fatal("no match")
		}
		e := &partition.Settle{Kind: partition.SettleComplete}
		e.Make(1)
		e.Items[0].Seq, e.Items[0].Nonce = p.Granted[0].Seq, p.Granted[0].Nonce
		c.Step(e)
	}
}
