package election

import "time"

// syncsPerMark is for how many syncs a Mark stays. The members that a commit does not wait for can be a sync or two behind
// the newest one all the time.
const syncsPerMark = 3

// Mark is a recent commit index. A member that has that entry has caught up, and can take over as the master.
type Mark struct {
	Index uint64
	at    time.Time
}

// Advance takes the master's commit index, and how long its last sync took.
func (m *Mark) Advance(committed uint64, syncTime time.Duration, now time.Time) {
	if now.Sub(m.at) >= syncsPerMark*syncTime {
		m.Index = committed
		m.at = now
	}
}
