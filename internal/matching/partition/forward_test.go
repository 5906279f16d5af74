package partition_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func TestForward_a_child_without_poller_offers_its_task_and_the_parents_poller_gets_it(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(0, time.Minute)
	id := s.put(1)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
	require.EqualValues(t, 1, partitiontest.Tasks(p)[0].Partition, "the lease is the child's, in whose log the task is")
	require.Equal(t, partition.StateCounts{Leased: 1}, s.At(1).Observe().Counts)
	require.Zero(t, s.At(0).Observe().Counts)
}

func TestForward_a_child_with_a_poller_and_no_task_lends_the_poll(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Minute)
	s.deliverAll()
	id := s.put(0)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
	require.EqualValues(t, 0, partitiontest.Tasks(p)[0].Partition)
}

func TestForward_an_offer_climbs_to_the_root_and_a_poll_comes_down_along_it(t *testing.T) {
	s := newTree(t, 0, 1, 21, 22)
	p := s.ask(22, time.Minute)
	s.deliverAll()
	id := s.put(21)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
}

func TestForward_one_poll_is_forwarded_and_one_offer_stands_at_a_time(t *testing.T) {
	s := newTree(t, 0, 1)
	polls := []*partition.Poll{s.ask(1, time.Minute), s.ask(1, time.Minute), s.ask(1, time.Minute)}
	s.deliverAll()
	require.Equal(t, 1, s.At(0).Observe().Polls)
	require.Equal(t, 2, s.At(1).Observe().Polls)
	for _, p := range polls {
		s.At(1).Do(partition.CancelPoll{Poll: p})
	}
	s.deliverAll()
	for range 5 {
		s.put(1)
	}
	s.deliverAll()
	require.Equal(t, 1, s.At(0).Offers())
}

func TestForward_a_task_that_a_local_poll_can_take_is_not_forwarded(t *testing.T) {
	s := newTree(t, 0, 1)
	s.ask(0, time.Minute)
	first, second := s.ask(1, time.Minute), s.ask(1, time.Minute) // the first is forwarded
	s.deliverAll()
	id := s.put(1)
	require.Empty(t, s.messages)
	require.Equal(t, []string{id}, s.got(second))
	require.False(t, partitiontest.Answered(first))
}

func TestForward_a_forwarded_poll_comes_back_for_a_task_here(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Minute)
	s.deliverAll()
	require.Equal(t, 1, s.At(0).Observe().Polls)
	id := s.put(1)
	require.False(t, s.At(1).Offering(), "no offer while the poll can be called back")
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
	require.Zero(t, s.At(0).Observe().Polls)
}

func TestForward_a_forwarded_poll_returns_when_its_caller_goes_away(t *testing.T) {
	s := newTree(t, 0, 1, 21)
	p := s.ask(21, time.Minute)
	s.deliverAll()
	require.Equal(t, 1, s.At(0).Observe().Polls, "it went up two steps")
	s.At(21).Do(partition.CancelPoll{Poll: p})
	s.deliverAll()
	require.True(t, partitiontest.Answered(p))
	for _, r := range s.All() {
		require.Zero(t, r.Observe().Polls)
		require.Zero(t, r.Observe().Away)
	}
}

func TestForward_a_task_that_meets_a_forwarded_poll_whose_caller_leaves_is_not_lost(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Minute)
	s.deliverAll()
	id := s.put(0) // leased for the forwarded poll; the answer is under way
	s.At(1).Do(partition.CancelPoll{Poll: p})
	s.deliverAll()
	require.True(t, partitiontest.Answered(p))
	require.Equal(t, []string{id}, s.got(p), "the runner gets it and gives it back")
}

func TestForward_an_old_backlog_stays_where_it_is_while_polls_come(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	s.put(1)
	s.Pass(6 * time.Second)
	s.answerOffer(1, partition.OfferReturned{}) // nobody wanted them
	s.ask(1, 0)                                 // takes one
	s.Rest()
	require.Empty(t, s.messages, "a partition whose backlog is older than 5 s does not offer")
	s.Pass(199 * time.Millisecond)
	require.Empty(t, s.messages)
	s.Pass(time.Millisecond)
	require.Len(t, s.messages, 1, "unless no poll came for 200 ms")
	require.True(t, s.At(1).Offering())
}

func TestForward_a_poll_that_came_down_is_no_sign_of_pollers(t *testing.T) {
	s := newTree(t, 0, 1)
	for range 3 {
		s.put(1)
	}
	s.answerOffer(1, partition.OfferReturned{})
	s.Pass(10 * time.Second)
	for range 3 { // one after the other comes at once
		p := s.ask(0, time.Minute)
		s.Pass(60 * time.Millisecond)
		s.deliverAll()
		s.Pass(60 * time.Millisecond)
		s.deliverAll()
		require.Len(t, s.got(p), 1)
	}
}

func TestForward_a_far_parent_is_offered_at_most_ten_times_a_second_what_nobody_takes(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	n := 0
	for range 1000 { // 2 s
		if s.At(1).Offering() {
			n++
			s.answerOffer(1, partition.OfferReturned{Taken: n%2 == 0}) // if a poll came, it could not take what is here
		}
		s.Pass(2 * time.Millisecond)
	}
	require.InDelta(t, 20, n, 1)
}

func TestForward_a_far_parent_is_offered_a_hundred_times_a_second_what_polls_take(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	n := 0
	offers := func(d time.Duration) int {
		before := n
		for range d / time.Millisecond {
			if s.At(1).Offering() {
				n++
				s.At(1).OfferWasServed()
				s.answerOffer(1, partition.OfferReturned{Taken: true})
			}
			s.Pass(time.Millisecond)
		}
		return n - before
	}
	require.InDelta(t, 50, offers(50*time.Millisecond), 1, "at once, if there were few before")
	require.InDelta(t, 1055, offers(10*time.Second), 2)
	require.InDelta(t, 1000, offers(10*time.Second), 1)
}

func TestForward_a_parent_in_the_same_process_is_not_rationed(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	for range 50 {
		s.At(1).OfferWasServed()
		s.answerOffer(1, partition.OfferReturned{Taken: true, Local: true})
	}
	require.True(t, s.At(1).Offering())
}

func TestForward_a_task_and_its_lease_share_a_write_when_the_poll_is_in_the_same_process(t *testing.T) {
	s := newTree(t, 0, 1)
	s.SameProcess = func() bool { return true }
	first := s.ask(1, time.Minute)
	s.deliverAll()
	s.At(1).Do(partition.CancelPoll{Poll: first}) // it comes back, and the child learns that its parent is near
	s.deliverAll()

	p := s.ask(1, time.Minute)
	s.deliverAll()
	s.writes = 0
	s.put1(1)
	require.Zero(t, s.writes, "the write waits for the poll that was called back")
	s.deliverAll()
	require.True(t, partitiontest.Answered(p))
	require.Equal(t, 1, s.writes)

	s.put1(1)
	require.Equal(t, 1, s.writes)
	s.forgetMessages()
	s.Pass(time.Duration(partition.WriteDelay))
	require.Equal(t, 2, s.writes, "but not for long")
}

// put1 adds a task whose write may wait.
func (s *tree) put1(number int32) *partition.Add {
	a := s.At(number).Add(nil, rows.Body{})
	s.Rest()
	return a
}

func TestForward_an_offer_whose_task_was_taken_here_meanwhile_costs_the_next_one_nothing(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	s.ask(1, 0)
	s.Rest()
	s.answerOffer(1, partition.OfferReturned{Taken: true, Local: true}) // a poll came and found nothing
	s.put1(1)
	s.answerOffer(1, partition.OfferReturned{Taken: true, Local: true}) // a poll came and could not take what is here
	require.False(t, s.At(1).Offering(), "no storm of polls that find nothing they can take")
	s.Pass(time.Duration(partition.ForwardPause))
	require.True(t, s.At(1).Offering())
}

func TestForward_a_poll_that_could_not_be_forwarded_waits_here_and_tries_again_later(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Hour)
	tries := 0
	for range 3000 { // 30 s
		if s.At(1).Forwarded() != nil {
			tries++
			require.Len(t, s.messages, 1)
			lost := s.messages[0]
			s.forgetMessages()
			lost.Fail(errors.New("unreachable"))
			require.Equal(t, p, s.At(1).FirstPoll())
		}
		s.Pass(10 * time.Millisecond)
	}
	require.Greater(t, tries, 5)
	require.LessOrEqual(t, tries, 13, "with pauses that grow to 5 s")
	id := s.put(1)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p), "it is still served here")
}

func TestForward_a_paused_queue_forwards_nothing(t *testing.T) {
	s := newTree(t, 0, 1)
	pause := func(on bool) func(*partition.Settings) { return func(q *partition.Settings) { q.Paused = on } }
	s.configure(1, pause(true))
	s.ask(1, time.Minute)
	s.put(1)
	require.Empty(t, s.messages)
	s.configure(0, pause(true))
	s.offer(0, 1)
	s.ask(0, time.Minute)
	require.Empty(t, s.messages, "nor does a paused parent poll its children")
}

func TestForward_own_polls_come_before_forwarded_ones(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Minute)
	s.deliverAll()
	own := s.ask(0, time.Minute)
	id := s.put(0)
	require.Equal(t, []string{id}, s.got(own))
	require.False(t, partitiontest.Answered(p))
}

func TestForward_a_poll_goes_to_the_older_of_the_tasks_here_and_those_offered(t *testing.T) {
	s := newTree(t, 0, 1, 2)
	s.put(1)
	s.deliverAll()
	s.Pass(500 * time.Millisecond)
	s.deliverAll()
	here := s.put(0)
	s.deliverAll()
	require.Equal(t, []string{here}, s.got(s.ask(0, time.Minute)), "within a second, the nearer one")
	s.Pass(2 * time.Second)
	here = s.put(0)
	p := s.ask(0, time.Minute)
	s.deliverAll()
	require.Len(t, s.got(p), 1)
	require.NotEqual(t, []string{here}, s.got(p), "else the older one")
}

func TestForward_a_poll_whose_child_has_nothing_any_more_waits_again_first_in_line(t *testing.T) {
	s := newTree(t, 0, 1)
	s.offer(0, 1) // of tasks that are gone
	first, second := s.ask(0, time.Minute), s.ask(0, time.Minute)
	s.deliverAll()
	id := s.put(0)
	require.Equal(t, []string{id}, s.got(first))
	require.False(t, partitiontest.Answered(second))
}

func TestForward_what_came_up_does_not_go_down_and_what_came_down_not_up(t *testing.T) {
	s := newTree(t, 0, 1)
	p := s.ask(1, time.Minute)
	s.deliverAll()
	s.offer(0, 1)
	require.Empty(t, s.messages, "a forwarded poll is not sent to where it came from")
	require.False(t, partitiontest.Answered(p))

	s = newTree(t, 0, 1, 21)
	s.offer(1, 21) // stale
	s.forgetMessages()
	fromParent := &partition.Poll{Max: 1, NoWait: true}
	fromParent.Origin = partition.FromParent
	s.At(1).Call(fromParent, nil)
	require.Nil(t, s.At(1).Forwarded())
	s.deliverAll()
	require.True(t, partitiontest.Answered(fromParent), "it goes on down along an offer, and ends")
}

func TestForward_an_add_never_overtakes_an_old_backlog(t *testing.T) {
	s := newTree(t, 0)
	first := s.put(0)
	s.Pass(10 * time.Second)
	s.put(0)
	require.Equal(t, []string{first}, s.got(s.ask(0, 0)))
}

func TestForward_an_offered_task_waits_for_the_limit_of_its_own_partition_only(t *testing.T) {
	s := newTree(t, 0, 1)
	limit := func(number int32, rate float64) {
		s.configure(number, func(q *partition.Settings) { q.Limit = &rate })
	}
	limit(0, 0)
	s.put(0) // it may not go
	p := s.ask(0, time.Minute)
	id := s.put(1)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p), "the parent lets nothing out of its own, and does not count what is not its own")

	limit(1, 0)
	p = s.ask(0, time.Minute)
	s.put(1)
	s.deliverAll()
	require.Nil(t, s.got(p))
	limit(0, 100) // the root grants what the others may start
	limit(1, 100)
	s.Pass(time.Second)
	s.deliverAll()
	require.Len(t, s.got(p), 1)
}

func TestForward_an_offer_tells_the_priority_of_its_first_task(t *testing.T) {
	s := newTree(t, 0, 1, 2)
	add := func(number int32, priority uint8) string {
		a := s.At(number).Add(nil, rows.Body{Priority: priority})
		s.deliverAll()
		return a.Items[0].ID.String()
	}
	here, low, high := add(0, 3), add(1, 4), add(2, 1)
	var got []string
	for range 3 {
		p := s.ask(0, time.Minute)
		s.deliverAll()
		got = append(got, s.got(p)...)
	}
	require.Equal(t, []string{high, here, low}, got)
}

func TestForward_a_poll_that_does_not_wait_finds_a_task_here_after_an_outdated_offer(t *testing.T) {
	s := newTree(t, 0, 1)
	s.put(1)
	s.deliverAll()
	require.Equal(t, 1, s.At(0).Offers())
	// Another poll takes the task, and its offer still stands.
	require.Len(t, s.got(s.ask(1, 0)), 1)
	s.Pass(2 * time.Second)
	id := s.put(0)
	p := s.ask(0, 0)
	s.deliverAll()
	require.Equal(t, []string{id}, s.got(p))
}

func TestForward_a_refused_offer_is_repeated_once_the_root_has_loaded(t *testing.T) {
	refusal := partition.OfferReturned{Err: errors.New("the root is not loaded")}
	for name, overtakes := range map[string]bool{"the refusal comes first": false, "the news comes first": true} {
		t.Run(name, func(t *testing.T) {
			s := newTree(t, 0, 1)
			s.put(1)
			if overtakes {
				s.At(1).Do(partition.RootLoaded{})
			}
			s.answerOffer(1, refusal)
			if !overtakes {
				s.At(1).Do(partition.RootLoaded{})
			}
			require.True(t, s.At(1).Offering())

			s.answerOffer(1, refusal)
			require.False(t, s.At(1).Offering(), "a later failure is followed by a pause")
		})
	}
}
