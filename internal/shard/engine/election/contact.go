package election

import "time"

const (
	// Tick is how often a master sends heartbeats, and a member applies these rules.
	Tick = 100 * time.Millisecond
	// lateAfter is the silence after which a replica has missed a heartbeat.
	lateAfter = Tick * 3 / 2
	// startWaitDivisor gives the part of the heartbeat timeout for which a member that has just started waits for a master.
	startWaitDivisor = 5
)

// Contact is the last message from a master, or the last vote. At is zero if there has been none since the start.
type Contact struct {
	Master string
	Term   uint64
	At     time.Time
}

// Liveness is what a replica thinks of its master.
type Liveness int

const (
	Alive Liveness = iota
	// Late counts as lost if the master's port refuses calls.
	Late
	Lost
)

// Judge says what the time since a contact means, for a member that has been running since started.
func (c Contact) Judge(started, now time.Time, timeout time.Duration) Liveness {
	silence := now.Sub(c.At)
	if c.At.IsZero() {
		silence = now.Sub(started)
		timeout /= startWaitDivisor
	}
	switch {
	case silence >= timeout:
		return Lost
	case silence >= lateAfter && c.Master != "":
		return Late
	}
	return Alive
}
