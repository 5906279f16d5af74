package election

import "time"

// Health says how well a member's own machine would serve a master. A member of an older release says nothing, and counts as Healthy.
type Health uint8

const (
	// Healthy is a member to which an Unhealthy master gives way.
	Healthy Health = iota
	// Marginal is good enough to stay the master, but not to be made it for its health. That gap keeps mastership from flapping.
	Marginal
	// Unhealthy is a member that is low on space, syncs slowly, or has a wrong clock.
	Unhealthy
)

// probation is how long a member counts as Marginal after it was Unhealthy.
const probation = time.Minute

// Condition is what a member tells its master of itself.
type Condition struct {
	Health Health
	// Full says that its disk has no room for new tasks.
	Full bool
	// Lacks is how many bytes would have to be freed for its disk not to be low on space.
	Lacks uint64
}

// Symptoms is what a member observes of itself.
type Symptoms struct {
	// Full and Lacks are those of Condition.
	Full  bool
	Lacks uint64
	// NearlyLow says that its disk may be the next to run low, as equal disks do together.
	NearlyLow bool
	// SlowSyncs says that commits have waited for its disk when it was last the master.
	SlowSyncs bool
	// WrongClock says that a majority of the cluster's nodes agrees on another time.
	WrongClock bool
}

// Trouble names what makes the member Unhealthy, or is empty.
func (s Symptoms) Trouble() string {
	switch {
	case s.Full:
		return "this member's disk is nearly full"
	case s.Lacks > 0:
		return "this member's disk is low on space"
	case s.SlowSyncs:
		return "this member syncs far more slowly than its replicas"
	case s.WrongClock:
		return "this member's clock is wrong"
	}
	return ""
}

// HealthCheck turns a member's symptoms into its condition.
type HealthCheck struct {
	// unhealthy is when the member last was that, or zero.
	unhealthy time.Time
}

// Observe is called at every tick.
func (h *HealthCheck) Observe(s Symptoms, now time.Time) Condition {
	c := Condition{Full: s.Full, Lacks: s.Lacks}
	switch {
	case s.Full || s.Lacks > 0 || s.SlowSyncs || s.WrongClock:
		h.unhealthy = now
		c.Health = Unhealthy
	case s.NearlyLow || (!h.unhealthy.IsZero() && now.Sub(h.unhealthy) < probation):
		c.Health = Marginal
	}
	return c
}
