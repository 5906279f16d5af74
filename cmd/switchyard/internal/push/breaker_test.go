package push

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/net/circuit"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// detectionCost covers the threshold, which older requests restart as they succeed, the open requests, and the early probes.
const detectionCost = 25

// simulate runs a scenario with several seeds for each failure that costs attempts.
func simulate(t *testing.T, name string, urls int, healthChecks bool, scenario func(*testing.T, *simulation)) {
	for status, failure := range map[int]circuit.Outcome{502: circuit.GatewayError, 404: circuit.RouteError, 500: circuit.HandlerError} {
		t.Run(fmt.Sprint(name, "/", status), func(t *testing.T) {
			var seed uint64
			defer func() { t.Log("last seed:", seed) }()
			for seed = range 10 {
				scenario(t, newSimulation(seed, urls, failure, healthChecks))
			}
		})
	}
}

// outage takes the first URL down for about d, and checks the recovery.
func outage(t *testing.T, s *simulation, d time.Duration) {
	s.run(s.around(time.Second))
	s.down[0] = true
	s.run(d - s.around(4*time.Second))
	s.down[0] = false
	require.LessOrEqual(t, s.until(s.allSending), 5*time.Second)
}

func TestBreaker_anOutageCostsOnlyProbes(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	simulate(t, "three attempts", 1, false, func(t *testing.T, s *simulation) {
		s.add(1000, 3, "", false)
		outage(t, s, 5*time.Minute)
		require.Zero(t, s.dead)
		if s.failure == circuit.GatewayError {
			require.LessOrEqual(t, s.failed, detectionCost+300/2)
			require.LessOrEqual(t, s.deferred, 300*len(s.slots))
		}
	})
	simulate(t, "one attempt", 1, false, func(t *testing.T, s *simulation) {
		s.add(1000, 1, "", false)
		outage(t, s, 5*time.Minute)
		probes := map[circuit.Outcome]int{circuit.GatewayError: 75, circuit.RouteError: 75, circuit.HandlerError: 120 + 180/4}
		require.LessOrEqual(t, s.dead, detectionCost+probes[s.failure])
	})
	simulate(t, "some with attempts to spare", 1, false, func(t *testing.T, s *simulation) {
		for range 200 {
			s.add(4, 1, "", false)
			s.add(1, 25, "", false)
		}
		outage(t, s, 3*time.Minute)
		require.LessOrEqual(t, s.dead, detectionCost)
	})
	simulate(t, "health checks", 1, true, func(t *testing.T, s *simulation) {
		s.add(1000, 1, "", false)
		outage(t, s, 10*time.Minute)
		require.LessOrEqual(t, s.dead, detectionCost)
	})
	simulate(t, "long tasks", 1, false, func(t *testing.T, s *simulation) {
		s.workTime = 20 * time.Second
		s.add(1000, 1, "", false)
		outage(t, s, time.Minute)
	})
	simulate(t, "again and again", 1, false, func(t *testing.T, s *simulation) {
		s.add(5000, 1, "", false)
		for range 5 {
			s.dead = 0
			outage(t, s, 10*time.Second)
			require.LessOrEqual(t, s.dead, detectionCost+10)
		}
	})
}

func TestBreaker_avoidsOneFailingURL(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for attempts, deaths := range map[int]int{1: detectionCost, 2: 0} {
		simulate(t, fmt.Sprint(attempts), 2, false, func(t *testing.T, s *simulation) {
			s.down[0] = true
			s.add(30_000, attempts, "", false)
			s.run(time.Minute)
			require.LessOrEqual(t, s.dead, deaths)
			require.Zero(t, s.deferred)
			s.down[0] = false
			require.LessOrEqual(t, s.until(func() bool { return s.urls[0].Healthy() }), 5*time.Second)
		})
	}
}

func TestBreaker_oneBadTaskEjectsNothing(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	simulate(t, "alone", 2, false, func(t *testing.T, s *simulation) {
		s.add(1, 12, "", true)
		s.until(func() bool { return s.dead == 1 })
		require.Equal(t, 12, s.failed)
		require.Zero(t, s.ejections)
	})
}

func TestBreaker_badTasksDoNotStopGoodOnes(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for name, fill := range map[string]func(s *simulation, attempts int){
		"in front": func(s *simulation, attempts int) {
			s.add(500, attempts, "", true)
			s.add(100, attempts, "", false)
		},
		"a broken kind": func(s *simulation, attempts int) {
			for range 100 {
				s.add(10, attempts, "broken", true)
				s.add(1, attempts, "", false)
			}
		},
		"mixed": func(s *simulation, attempts int) {
			for range 100 {
				s.add(s.random.IntN(11), attempts, "", true)
				s.add(1, attempts, "", false)
			}
		},
		"ordered": func(s *simulation, attempts int) {
			s.add(20, attempts, "", true)
			last := s.newTask(attempts, "", false)
			s.enqueue(last, 0)
			for range 99 {
				last.next = s.newTask(attempts, "", false)
				last = last.next
			}
		},
	} {
		for _, attempts := range []int{1, 3, 25} {
			simulate(t, fmt.Sprint(name, "/", attempts), 1, false, func(t *testing.T, s *simulation) {
				fill(s, attempts)
				// A 502 is so rarely the fault of a task that the worker does not search the backlog.
				limit := map[circuit.Outcome]time.Duration{circuit.GatewayError: 6 * time.Minute, circuit.RouteError: 30 * time.Second, circuit.HandlerError: 15 * time.Second}
				took := s.until(func() bool { return s.completed == 100 })
				require.LessOrEqual(t, took, limit[s.failure])
			})
		}
	}
}

func TestBreaker_aQueueOfOnlyBadTasksEmpties(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	for _, c := range []struct {
		tasks        int
		healthChecks bool
		limit        time.Duration
	}{{50, false, time.Minute}, {500, false, 30 * time.Minute}, {500, true, 3 * time.Second}} {
		s := newSimulation(1, 1, circuit.HandlerError, c.healthChecks)
		s.add(c.tasks, 1, "", true)
		require.LessOrEqual(t, s.until(func() bool { return s.dead == c.tasks }), c.limit)
	}
}

func TestBreaker_aNewTaskPassesBadOnes(t *testing.T) {
	s := newSimulation(1, 1, circuit.HandlerError, false)
	s.add(500, 3, "", true)
	s.run(20 * time.Second)
	s.add(1, 3, "", false)
	require.LessOrEqual(t, s.until(func() bool { return s.completed == 1 }), 10*time.Second)
}

func TestBreaker_singleAttemptsPassBadTasksWithAttemptsToSpare(t *testing.T) {
	for seed := range uint64(10) {
		s := newSimulation(seed, 1, circuit.HandlerError, false)
		s.add(40, 25, "", true)
		s.run(5 * time.Second)
		s.add(30, 1, "", false)
		require.LessOrEqual(t, s.until(func() bool { return s.completed == 30 }), 10*time.Second)
	}
}
