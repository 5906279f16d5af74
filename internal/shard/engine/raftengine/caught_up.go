package raftengine

import "github.com/switchyard-dev/switchyard/internal/shard"

// A member may start with older rows than it has shown before: they are not synced, or it has lost them. So it
// notes the term and the commit index of the first master that it hears from, and serves no reads until it has
// applied both that index and an entry of that term. The index alone is not enough, because a new master may not
// know yet what earlier ones have committed. The goal never moves, so a member that always lags still reaches it.

func (e *Engine) HearCommitted(index, term uint64) {
	if e.readsFrom.Load() != nil || index == 0 {
		return
	}
	// A deposed master may know less than this member has applied.
	if r := e.raftUp.Load(); r != nil && term >= r.CurrentTerm() {
		e.readsFrom.CompareAndSwap(nil, &position{index: index, term: term})
	}
}

func (e *Engine) CaughtUp() error {
	from := e.readsFrom.Load()
	if from != nil && e.ail.part == partAll && e.fsm.applied.Load() >= from.index && e.fsm.appliedTerm.Load() >= from.term {
		return nil
	}
	return &shard.Error{Code: shard.OutOfSync, Reason: "this member has not caught up since it started"}
}
