package world

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: a member that has received a copy of the rows catches up from the log. Only a fault makes it need another copy.

// rebuild is how many copies the master of a term has begun to send to a member, and when the last one was first seen.
type rebuild struct {
	term   uint64
	copies uint32
	since  time.Duration
}

func (w *world) judgeRebuilds(set int) {
	seen := map[string]rebuild{}
	for ; ; time.Sleep(tick) {
		master, term := w.master(set)
		if master == nil {
			continue
		}
		for _, m := range master.server.status.Members {
			before := seen[m.ID]
			if term == before.term && m.Rebuild.Copies == before.copies {
				continue
			}
			seen[m.ID] = rebuild{term, m.Rebuild.Copies, process.Now()}
			again := term == before.term && before.copies > 0 && m.Rebuild.Copies > before.copies
			if again && w.calmSince(before.since-tick) {
				w.fail(verdict.Limits, "%s sends %s the rows again, although nothing has happened since it began at %.1f", master.name, m.ID, before.since.Seconds())
			}
		}
	}
}

// calmSince reports whether there has been no fault since a given time. An operator may be waiting for a new member.
func (w *world) calmSince(at time.Duration) bool {
	return w.liveness.changed < at && !slices.ContainsFunc(w.liveness.faults, func(f *fault) bool { return f.Kind != plan.Replace })
}
