package partition_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// tree is a queue of several partitions in which nothing is lost. Writes and reads end at once, and a
// test delivers the messages between partitions.
type tree struct {
	*partitiontest.Queue
	t        *testing.T
	messages []*partitiontest.Work
	writes   int // begun so far
}

// treeSettings are those of the queue of a tree.
var treeSettings = partition.Settings{
	LeaseTime: 20 * time.Second, MaxAttempts: 100,
	Retry: rows.RetryPolicy{Initial: time.Second, Max: 5 * time.Second, Multiplier: 2, Jitter: 0.25},
}

func newTree(t *testing.T, numbers ...int32) *tree {
	s := &tree{t: t}
	s.Queue = partitiontest.New(partitiontest.Options{
		Partitions: numbers, Settings: treeSettings, Seed: 1,
		Limits: partition.Limits{Leases: 1000, WindowTasks: 8, WindowBytes: 8000, TimerWindow: 4, BatchBytes: 900, WritesInFlight: 3, RecentIDs: 64},
		Begin:  func(w *partitiontest.Work) { s.begin(w) },
	})
	s.Rest()
	return s
}

func (s *tree) begin(w *partitiontest.Work) {
	switch w.Kind {
	case partitiontest.Message:
		s.messages = append(s.messages, w)
		return
	case partitiontest.Write:
		s.writes++
	}
	s.Clock.After(0, w.End)
}

// put adds a task to a partition and makes it durable.
func (s *tree) put(number int32) string {
	a := s.At(number).Add(nil, rows.Body{})
	s.Rest()
	require.True(s.t, partitiontest.Answered(a))
	return a.Items[0].ID.String()
}

// ask polls a partition for one task.
func (s *tree) ask(number int32, wait time.Duration) *partition.Poll {
	return s.At(number).Poll(1, wait, nil)
}

// got are the ids of the tasks that a poll was given; nil while it waits.
func (s *tree) got(p *partition.Poll) []string {
	s.Rest()
	if !partitiontest.Answered(p) {
		return nil
	}
	ids := []string{}
	for _, t := range partitiontest.Tasks(p) {
		ids = append(ids, t.ID.String())
	}
	return ids
}

// deliverAll delivers messages until none is left.
func (s *tree) deliverAll() {
	s.Rest()
	for i := 0; len(s.messages) > 0; i++ {
		require.Less(s.t, i, 1000, "messages without end")
		m := s.messages[0]
		s.messages = s.messages[1:]
		m.End()
		s.Rest()
	}
}

// forgetMessages loses what is on the way, without an error.
func (s *tree) forgetMessages() { s.messages = nil }

// answerOffer plays the parent of a partition that has made an offer.
func (s *tree) answerOffer(number int32, r partition.OfferReturned) {
	require.True(s.t, s.At(number).Offering())
	s.forgetMessages()
	s.At(number).Do(r)
}

// configure changes the settings of one partition.
func (s *tree) configure(number int32, change func(*partition.Settings)) {
	q := s.Settings
	change(&q)
	s.At(number).Do(partition.Configure{Settings: q})
}

// offer has a child offer tasks.
func (s *tree) offer(to, from int32) *partition.Offer {
	o := &partition.Offer{Source: from, Oldest: s.Now()}
	s.At(to).Call(o, nil)
	return o
}
