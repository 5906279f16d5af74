package pgengine

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// What a node has checked at its start can change while it runs.

// These are multiples of Options.beat.
const (
	// stallBeats is how long no commit may be acknowledged before a new primary is looked for.
	stallBeats = 3
	// auditBeats is how often the settings and the tables are checked, and probeBeats whether a new connection can be opened.
	auditBeats, probeBeats = 10, 90
)

// probeHosts looks for a new primary whenever commits stall. The old one may hang, or answer without being able to commit.
func (e *Engine) probeHosts() {
	beat := e.opts.beat()
	for probed := e.uptime(); pace.Sleep(e.life, beat); {
		k := e.knows()
		every := probeBeats * beat
		switch idle := k.lineage == "" || k.stopped != ""; {
		case e.db.URLChanged(), k.unreachable != "", !idle && e.uptime()-k.progressed >= stallBeats*beat:
			every = 0
		case idle, e.db.ConnectError() != nil:
			every = auditBeats * beat
		}
		if e.uptime()-probed >= every {
			probed = e.uptime()
			e.db.Probe(e.life)
		}
	}
}

// auditSettings watches the settings that make commits durable.
func (e *Engine) auditSettings(first pgdb.Settings) {
	var guards pgdb.Safeguards
	guards.Weakened(first)
	for pace.Sleep(e.life, auditBeats*e.opts.beat()) {
		ctx, cancel := context.WithTimeout(e.life, e.opts.Silence)
		settings, err := e.db.Settings(ctx)
		cancel()
		if err != nil {
			continue // The looks and the probes report it.
		}
		if unsafe := guards.Weakened(settings); unsafe != e.knows().unsafe {
			e.update(func(k *known) { k.unsafe = unsafe })
			if unsafe != "" {
				e.opts.Logger.Warn("PostgreSQL: " + unsafe)
			}
		}
	}
}

// auditStore checks now and then, and after each error, that the tables are complete and still this member's.
func (f *follower) auditStore(ctx context.Context) error {
	e := f.e
	if time.Since(f.audited) < auditBeats*e.opts.beat() {
		return nil
	}
	s, err := e.db.Store(ctx)
	switch {
	case s.Version > pgdb.Version:
		e.fail(e.db.Explain(err))
	case err == nil && s.Version == 0:
		err = errVanished
	case err == nil:
		err = e.opts.CheckOwner(s)
	}
	if err == nil {
		f.audited = time.Now()
	}
	return err
}
