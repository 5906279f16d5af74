package raftengine

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// health is the result of the last checkHealth.
type health struct {
	symptoms  election.Symptoms
	condition election.Condition
}

// healthWatch is the state of checkHealth. Only the goroutine of followLeadership uses it.
type healthWatch struct {
	slow  slowMaster
	check election.HealthCheck
}

// checkHealth finds this member's condition. It is called at every tick. Package election says what follows from it.
func (e *Engine) checkHealth(w *healthWatch) {
	e.sampleSyncs(&w.slow)
	now := time.Now()
	s := election.Symptoms{
		Full: e.DiskFull(), Lacks: e.room.lacks.Load(), NearlyLow: e.room.low.Load(), SlowSyncs: w.slow.isSlow(now),
		WrongClock: e.opts.WrongClock != nil && e.opts.WrongClock(),
	}
	if h := (health{s, w.check.Observe(s, now)}); h != e.health() {
		e.lead.health.Store(new(h))
	}
}

func (e *Engine) health() health {
	if h := e.lead.health.Load(); h != nil {
		return *h
	}
	return health{}
}

// Condition implements raftrpc.Host.
func (e *Engine) Condition() election.Condition {
	c := e.health().condition
	c.Full = e.DiskFull() // A disk can fill between two ticks.
	return c
}
