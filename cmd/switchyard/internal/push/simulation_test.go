package push

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/circuit"
)

const simTick = 10 * time.Millisecond

type simTask struct {
	circuit.Candidate
	bad          bool
	attemptsLeft int
	failures     int
	readyAt      time.Duration
	next         *simTask // of its key, in an ordered queue
}

type simSlot struct {
	task   *simTask
	since  time.Duration
	sent   bool
	permit permit
	result circuit.Outcome
	endsAt time.Duration
}

// simulation is a queue, a worker and an application around a breaker, on a fake clock.
type simulation struct {
	*breaker
	random *rand.Rand
	now    time.Duration
	queue  []*simTask // by readyAt
	slots  [8]simSlot

	down         map[int]bool // by URL
	healthChecks bool
	failure      circuit.Outcome // of URLs that are down, and of bad tasks
	workTime     time.Duration

	added, completed, failed, dead, deferred, ejections int
}

func newSimulation(seed uint64, urls int, failure circuit.Outcome, healthChecks bool) *simulation {
	s := &simulation{random: rand.New(rand.NewPCG(seed, 0)), down: map[int]bool{}, failure: failure, workTime: 40 * time.Millisecond}
	s.healthChecks = healthChecks
	s.breaker = newBreaker(urls, len(s.slots), healthChecks)
	return s
}

func (s *simulation) newTask(attempts int, kind string, bad bool) *simTask {
	s.added++
	c := circuit.Candidate{ID: fmt.Sprintf("%08d", s.added), Kind: circuit.QueueKind{Kind: kind}, AddedAt: s.now, LastAttempt: attempts == 1}
	return &simTask{Candidate: c, attemptsLeft: attempts, bad: bad}
}

func (s *simulation) add(count, attempts int, kind string, bad bool) {
	for range count {
		s.enqueue(s.newTask(attempts, kind, bad), 0)
	}
}

func (s *simulation) enqueue(t *simTask, delay time.Duration) {
	t.readyAt = s.now + delay
	i, _ := slices.BinarySearchFunc(s.queue, t.readyAt+1, func(t *simTask, at time.Duration) int { return cmp.Compare(t.readyAt, at) })
	s.queue = slices.Insert(s.queue, i, t)
}

func (s *simulation) run(d time.Duration) {
	end := s.now + d
	s.until(func() bool { return s.now >= end })
}

// until returns how long it took, and gives up after an hour.
func (s *simulation) until(done func() bool) time.Duration {
	start := s.now
	for !done() && s.now-start < time.Hour {
		s.now += simTick
		s.checkHealth()
		for i := range s.slots {
			s.step(&s.slots[i])
		}
	}
	return s.now - start
}

func (s *simulation) allSending() bool {
	return !slices.ContainsFunc(s.slots[:], func(slot simSlot) bool { return !slot.sent })
}

func (s *simulation) checkHealth() {
	for i, u := range s.urls {
		if s.healthChecks && !u.Healthy() && s.now%checkInterval == 0 {
			u.SetHealth(circuit.CheckPassed)
			if s.down[i] {
				u.SetHealth(circuit.CheckFailed)
			}
		}
	}
}

func (s *simulation) step(slot *simSlot) {
	if slot.sent {
		if s.now < slot.endsAt {
			return
		}
		s.settle(slot)
		*slot = simSlot{}
	}
	if slot.task == nil {
		if len(s.queue) == 0 || s.queue[0].readyAt > s.now {
			return
		}
		*slot = simSlot{task: s.queue[0], since: s.now}
		s.queue = s.queue[1:]
	}
	slot.permit, slot.sent = s.pick(s.now, slot.task.Candidate)
	switch {
	case slot.sent && (slot.task.bad || s.down[slot.permit.url]):
		slot.result = s.failure
		slot.endsAt = s.now + s.around(simTick)
	case slot.sent:
		slot.endsAt = s.now + s.around(s.workTime)
	case s.now-slot.since >= s.maxWait():
		s.deferred++
		s.enqueue(slot.task, s.putBack(s.now, slot.task.Candidate))
		*slot = simSlot{}
	}
}

func (s *simulation) around(d time.Duration) time.Duration {
	return d/2 + time.Duration(s.random.Int64N(int64(d)))
}

func (s *simulation) settle(slot *simSlot) {
	t := slot.task
	if s.done(s.now, slot.permit, t.Candidate, slot.result) && slot.result != circuit.Succeeded {
		s.ejections++
	}
	if slot.result == circuit.Succeeded {
		s.completed++
		if t.next != nil {
			s.enqueue(t.next, 0)
		}
		return
	}
	s.failed++
	if t.LastAttempt {
		s.dead++
		return
	}
	t.attemptsLeft--
	t.Retry = true
	t.LastAttempt = t.attemptsLeft == 1
	s.enqueue(t, s.around(time.Second<<min(t.failures, 6)))
	t.failures++
}
