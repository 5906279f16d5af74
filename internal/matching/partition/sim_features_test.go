package partition_test

import (
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// simFeatures is the state of a simulation with steps, suspects and failure handlers. Such a simulation has one partition.
type simFeatures struct {
	locked  map[uint64]bool // the tasks whose journals are being edited
	reached map[string]bool // the situations that have occurred
}

// work is what a worker does with a delivery, besides settling it at some time.
func (s *sim) work(st *simTask, t partitiontest.Task) {
	s.checkSuspect(st, t)
	if !st.hasSteps || s.calm {
		return
	}
	s.recordSteps(st, t)
	if s.rng.IntN(2) == 0 {
		s.Clock.After(s.latency()+time.Duration(s.rng.IntN(6))*time.Second, func() { s.signal(st) })
	}
}

// checkFeatures checks what has to hold after every write, and so needs no rest.
func (s *sim) checkFeatures() {
	r := s.At(0)
	messages := s.failureMessages(r)
	for _, st := range s.order {
		f, ok, err := rows.FindOutcome(s.Store, r.UID, st.id)
		require.NoError(s.t, err)
		if ok {
			s.checkJournal(st, &f)
			s.checkStoredSuspect(st, &f)
			s.checkHandler(st, &f, messages[st.id])
		}
	}
}

// checkLeftJournals checks that only dead tasks have journals, long after all others have ended.
func (s *sim) checkLeftJournals(r *partitiontest.Runner) {
	left := s.Store.Count(rows.SpaceJournals, r.UID)
	for _, dead := range r.Select(rows.Sources{Dead: true}, 1<<30) {
		keys, err := rows.JournalKeys(s.Store, r.UID, dead.Seq, 1<<30)
		require.NoError(s.t, err)
		left -= int64(len(keys))
	}
	if left != 0 {
		s.fatalf("%d rows of journals have outlived their tasks", left)
	}
}

func TestPartition_keeps_its_promises_with_steps_suspects_and_failure_handlers(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	reached := map[string]bool{}
	eachSeed(t, func(t *testing.T, seed uint64, rough bool) {
		s := newSim(t, seed, rough)
		s.simFeatures = &simFeatures{locked: map[uint64]bool{}, reached: reached}
		s.run(partitiontest.Options{
			Seed: seed, Level: feature.Newest, Isolates: true, StartJob: s.startJob,
			Forwarding: partition.Forwarding{Off: true},
			Limits:     partition.Limits{Leases: 30, WindowTasks: 6, WindowBytes: 4000, TimerWindow: 4, BatchBytes: 700, WritesInFlight: 3, RecentIDs: 16},
		})
	})
	if t.Failed() || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return // Not all histories have run to their end.
	}
	for _, situation := range []string{
		"a signal resumes a task", "a wait times out", "a suspect comes back without having begun",
		"a task with a handler dies", "a task with a handler expires", "a redriven task waits for its handler",
	} {
		require.True(t, reached[situation], "never reached: %s", situation)
	}
}
