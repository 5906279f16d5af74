package lag

import "time"

// Unheard sums up leases whose workers promised no heartbeat and have not extended them for unusually long. These
// workers do not count as silent, because no other worker shows that the tasks should have ended.
type Unheard struct {
	Tasks int64
	// For is the time since the latest of the leases was granted or extended.
	For time.Duration
}

// Add includes more leases.
func (u *Unheard) Add(o Unheard) {
	if u.Tasks == 0 || (o.Tasks > 0 && o.For < u.For) {
		u.For = o.For
	}
	u.Tasks += o.Tasks
}
