package relay

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// checkInterval is the pause after a check that has passed, and recheckInterval after any other.
	checkInterval, recheckInterval = time.Second, 250 * time.Millisecond
	checkLimit                     = 8 * time.Second
	// leaveLimit is how long a relay that stops tries to tell the database.
	leaveLimit = time.Second
)

// A checker finds out regularly whether its relay can and may work, and records that in the outbox.
type checker struct {
	*Relay
	name    string
	version int
	target  Target
	// connectedAt is since when the database has been usable, or zero.
	connectedAt time.Time
	// targetSince is since when that server is known to run.
	targetSince time.Time
	// sawOthers stays set once seemsUsed has said so, since the other relay may only be restarting.
	sawOthers bool
	failing   bool
	stored    map[string]Problem
	storedAt  time.Time
}

func newChecker(r *Relay) *checker {
	return &checker{Relay: r, name: fmt.Sprintf("%s/%04x", hostName(), rand.N(1<<16))}
}

// run repeats the check until ctx ends.
func (c *checker) run(ctx context.Context) {
	for {
		pause := checkInterval
		if c.failing {
			pause = recheckInterval
		}
		if !pace.Sleep(ctx, pause) {
			return
		}
		c.check(ctx)
	}
}

func (c *checker) check(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, checkLimit)
	defer cancel()
	err := c.claim(limited)
	if ctx.Err() != nil {
		return
	}
	if ofDatabase(err) {
		c.connectedAt = time.Time{}
	}
	if err == nil && c.failing {
		c.Log.Info("relaying again", "to", c.target.String())
	}
	c.failing = err != nil
	c.health.noteCheck(err)
	c.report(outcome{}, err)
	c.publish(limited)
}

func (c *checker) claim(ctx context.Context) error {
	version, err := c.DB.checkWritable(ctx)
	if err != nil {
		c.version = version
		return err
	}
	if version < ownerVersion && version != c.version {
		c.Log.Warn("this version of the outbox lacks some options, and cannot keep out the relays of other servers; once all relays are upgraded, " + ErrNoOutbox.Error())
	}
	c.version = version
	if c.connectedAt.IsZero() {
		c.connectedAt = time.Now()
	}
	target, err := c.identify(ctx)
	if err != nil {
		return err
	}
	self, err := c.candidate(ctx, target)
	if err != nil {
		return err
	}
	if version < ownerVersion {
		if !target.Development && target.StoreID != "" { // An older server does not say whether it is for development.
			_ = c.DB.markProduction(ctx) // A relay does not need the right to that.
		}
		return self.mayClaim(nil)
	}
	h, err := c.DB.claim(ctx, target, self.mayClaim)
	if err == nil && h.From != nil {
		level := slog.LevelWarn
		if h.From.Development && h.Copied == 0 {
			level = slog.LevelInfo
		}
		c.Log.Log(ctx, level, "took the outbox over", "from", h.From.String(), "to", target.String(), "copied_rows_rejected", h.Copied)
	}
	return c.DB.afterFailure(err)
}

// candidate gathers what decides whether the relay may have the outbox.
func (c *checker) candidate(ctx context.Context, target Target) (self candidate, err error) {
	if target.Development && !c.sawOthers {
		if c.sawOthers, err = c.seemsUsed(ctx); err != nil {
			return self, err
		}
	}
	if target != c.target {
		c.target = target
		c.targetSince = time.Now().Add(-c.uptime(ctx))
	}
	self = candidate{
		Target:            target,
		implicitNamespace: c.ImplicitNamespace,
		sawOthers:         c.sawOthers && target.Development,
		connected:         time.Since(c.connectedAt),
		uptime:            time.Since(c.targetSince),
	}
	if c.version >= ownerVersion {
		var problems []Problem
		problems, err = c.DB.problems(ctx)
		self.othersWait = slices.ContainsFunc(problems, func(p Problem) bool { return p.Relay != c.name && p.Queue == "" && p.Reason != reasonOtherServer })
	}
	return self, err
}

// publish stores the relay's problems for `outbox status`. If that fails, they are still in the log, and the next check tries again.
func (c *checker) publish(ctx context.Context) {
	problems := c.problems()
	same := maps.EqualFunc(problems, c.stored, func(a, b Problem) bool { return a.Reason == b.Reason })
	if c.version < ownerVersion || (same && (len(problems) == 0 || time.Since(c.storedAt) < problemLife/3)) {
		return
	}
	if c.DB.storeProblems(ctx, c.name, problems) == nil {
		c.stored = problems
		c.storedAt = time.Now()
	}
}

// leave removes what would otherwise run out by itself.
func (c *checker) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), leaveLimit)
	defer cancel()
	if c.StopsWithServer && c.version >= ownerVersion {
		_ = c.DB.release(ctx, c.target)
	}
	if len(c.stored) > 0 {
		_ = c.DB.storeProblems(ctx, c.name, nil)
	}
}
