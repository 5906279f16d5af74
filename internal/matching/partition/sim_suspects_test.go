package partition_test

import (
	"cmp"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// simSuspect is what the workers know about a task as a suspect.
type simSuspect struct {
	// notBegun is the attempt for which it was last delivered as a suspect, or 0 once a worker has begun or failed one.
	notBegun int32
}

// checkSuspect judges a delivery. A task is a suspect exactly if its last attempt was lost, it runs alone if the next loss would
// kill it, and an attempt that has not begun does not count.
func (s *sim) checkSuspect(st *simTask, t partitiontest.Task) {
	if st.hasSteps {
		return // Steps reset the attempts and their error.
	}
	if lost := strings.HasPrefix(t.LastError, "lease ran out"); t.Suspect != lost {
		s.fatalf("task %v has the last error %q, and suspect is %v", t.ID, t.LastError, t.Suspect)
	}
	if t.Suspect && !t.Alone && t.Attempt == cmp.Or(t.Body.MaxAttempts, s.Settings.MaxAttempts) {
		s.fatalf("suspect %v does not run alone in its last attempt", t.ID)
	}
	if st.notBegun != 0 {
		s.reached["a suspect comes back without having begun"] = true
		if t.Attempt != st.notBegun {
			s.fatalf("suspect %v has not begun attempt %d, and now has attempt %d", t.ID, st.notBegun, t.Attempt)
		}
	}
	if t.Suspect {
		st.notBegun = t.Attempt
	}
}

// checkStoredSuspect checks that a suspect does not die of an attempt that never began.
func (s *sim) checkStoredSuspect(st *simTask, f *rows.Found) {
	if st.notBegun != 0 && f.State == rows.StoredDead {
		s.fatalf("suspect %v is dead, although attempt %d has not begun", st.id, st.notBegun)
	}
}
