package pgengine

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

func invalid(format string, args ...any) error {
	return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf(format, args...)}
}

// Bootstrap makes this member the first master. The others need not be added.
func (e *Engine) Bootstrap(ctx context.Context, members []engine.Member) error {
	if s := e.Status(); s.Master != "" && s.State != engine.Master {
		return e.notMaster()
	}
	// A member that knows a group must not put a new one in its place.
	if e.knows().lineage == "" {
		if err := e.db.Bootstrap(ctx, newID(), e.self.ID); err != nil {
			return &shard.Error{Code: shard.OutcomeUnknown, Err: e.db.Explain(err)}
		}
	}
	e.wakeUp()
	if err := e.awaitMaster(ctx, ""); err != nil {
		return err
	}
	for _, m := range members {
		if err := e.AddMember(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// others returns the other members as of now. It is for the master.
func (e *Engine) others(ctx context.Context) ([]pgdb.Member, error) {
	if e.serving() == nil {
		return nil, e.notMaster()
	}
	if err := e.announce(ctx); err != nil {
		return nil, &shard.Error{Code: shard.MissingMaster, Err: e.db.Explain(err)}
	}
	return e.knownOthers(), nil
}

func (e *Engine) knownOthers() []pgdb.Member {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.known.members), named(e.self.ID))
}

// successors returns the other members that could take over, the best first.
func (e *Engine) successors() []pgdb.Member {
	all := slices.DeleteFunc(e.knownOthers(), func(m pgdb.Member) bool { return m.Silent >= e.opts.Silence || m.Reach < 0 })
	slices.SortFunc(all, func(a, b pgdb.Member) int {
		return cmp.Or(cmp.Compare(b.Reach, a.Reach), cmp.Compare(a.Silent, b.Silent))
	})
	return all
}

func named(id string) func(pgdb.Member) bool {
	return func(m pgdb.Member) bool { return m.ID == id }
}

// AddMember only confirms that a node is a member, which it becomes by starting.
func (e *Engine) AddMember(ctx context.Context, m engine.Member) error {
	switch others, err := e.others(ctx); {
	case err != nil:
		return err
	case !m.Voter:
		return invalid("a replica set in PostgreSQL has no members without a vote")
	case m.ID != e.self.ID && !slices.ContainsFunc(others, named(m.ID)):
		return invalid("node %s does not use %s; give all nodes of a replica set the same postgres.url and postgres.schema", m.ID, e.db)
	}
	return nil
}

// RemoveMember forgets a node that has died before that happens by itself.
func (e *Engine) RemoveMember(ctx context.Context, id string) error {
	others, err := e.others(ctx)
	i := slices.IndexFunc(others, named(id))
	switch {
	case err != nil:
		return err
	case id == e.self.ID || i >= 0 && others[i].Silent < e.opts.Silence:
		return invalid("node %s is running; a node leaves a replica set in PostgreSQL by stopping", id)
	case i >= 0:
		return e.db.Explain(cmp.Or(e.db.Leave(ctx, others[i].Identity), e.announce(ctx)))
	}
	return nil
}

func (e *Engine) HandOver(ctx context.Context, id string) error {
	if _, err := e.others(ctx); err != nil || id == e.self.ID {
		return err
	}
	others := e.successors()
	i := slices.IndexFunc(others, func(m pgdb.Member) bool { return id == "" || m.ID == id })
	if i < 0 {
		return &shard.Error{Code: shard.UnreachableReplica, Reason: cmp.Or(id, "another member") + " is not running"}
	}
	t := e.serving()
	if t == nil {
		return e.notMaster()
	}
	// This checkpoint is taken while commands are still served, so that the last one has little to do.
	if err := t.checkpoint(ctx, true); err != nil {
		return e.refusal(&shard.Error{Code: shard.OutOfSync, Reason: "cannot save a checkpoint for the next master", Err: err})
	}
	if err := t.queue.drain(ctx, &shard.Error{Code: shard.NonMaster, Master: others[i].ID}); err != nil {
		t.end(err) // The next term takes commands again.
		return err
	}
	t.leave(ctx, others[i].ID)
	if err := e.awaitMaster(ctx, ""); err != nil || e.serving() == nil {
		return err
	}
	return &shard.Error{Code: shard.UnreachableReplica, Reason: others[i].ID + " has not taken over"}
}

func (e *Engine) Discard(error) error { return invalid("this member has no data of its own") }

// HoldBack fails the engine. Nothing is marked, because the reason is found again at the next start.
func (e *Engine) HoldBack(reason error) { e.fail(reason) }
