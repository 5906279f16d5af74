package world

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// The rule: a member that has received a copy of the rows catches up from the log. Only a fault makes it need another copy.

// rebuild is how many copies a master has begun to send to a member, and when the last one was first seen. A copy goes on if
// its sender is elected again.
type rebuild struct {
	sender *incarnation
	copies uint32
	since  time.Duration
	// arrived says that the member has all of that copy, or nearly so.
	arrived bool
}

func (w *world) judgeRebuilds(set int) {
	seen := map[string]rebuild{}
	for ; ; time.Sleep(tick) {
		master, _ := w.master(set)
		if master == nil {
			continue
		}
		for _, m := range master.server.status.Members {
			before := seen[m.ID]
			if master.server == before.sender && m.Rebuild.Copies == before.copies {
				before.arrived = before.arrived || m.Rebuild.CopiedBytes > m.Rebuild.TotalBytes*9/10
				seen[m.ID] = before
				continue
			}
			seen[m.ID] = rebuild{sender: master.server, copies: m.Rebuild.Copies, since: process.Now()}
			again := master.server == before.sender && before.arrived && m.Rebuild.Copies > before.copies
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
