package raftengine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Raft lets a master replace what other members have in their logs, because a master that was elected
// has everything that was committed. That no longer holds when a member was started from an older copy of its
// data: it has forgotten what it confirmed, and can help a member to be elected that never had it. Another
// member may then have the last copy of acknowledged commands. So a member never gives up entries that it knows to
// be committed:
//
//   - It votes for nobody who lacks them. What a majority knows can then not be outvoted by the members that
//     have missed it, or by one that comes back with something else.
//   - It takes nothing from a master that lacks them. If that master needs this member for its majority, it loses
//     its place, and another election follows.
//   - If the master can do without it, the set goes on. Then this member stops, keeps everything, and leaves the
//     decision to a person.
//
// What a member has applied is committed. After a restart the rows may stand far behind that, so a note beside
// the log says how far it had come.

const (
	noteName = "committed"
	// noteTick is how often the note is checked. It is written at most once in noteEvery, and once more
	// when nothing is applied any more.
	noteTick  = 100 * time.Millisecond
	noteEvery = time.Second
)

// openNote reads what this member knew to be committed when it ended. The note counts only when the log has that
// entry: the log may have lost its end, with a disk that was not synced, or have been dropped.
func (e *Engine) openNote(dir string) error {
	if e.opts.Transport == nil || e.opts.Memory {
		return nil
	}
	note, text, err := wal.OpenNote(e.opts.logFS, dir, noteName)
	if err != nil {
		return err
	}
	e.note = note
	w := decodeWritten(bytes.TrimPrefix(text, syncedMark))
	s, ok := w.At(w.Applied)
	if !ok {
		return nil
	}
	var l raft.Log
	err = e.log.logStore.GetLog(w.Applied, &l)
	// The index alone is not enough: the same index with another term is another entry.
	if err == nil && l.Term == s.Term {
		e.proven = w
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return nil
	}
	return err
}

// mayReplace tells whether a member gives up its log from an entry on for that of a master.
func mayReplace(from, committed uint64) bool { return from > committed }

// committed returns the last entry that this member knows to be committed.
func (e *Engine) committed() uint64 {
	if e.fsm == nil {
		return 0 // Raft has not started, and the log is being brought in line with the rows
	}
	return max(e.fsm.applied.Load(), e.proven.Applied)
}

// noteCommitted keeps the note. It has a goroutine of its own because a disk may hang.
func (e *Engine) noteCommitted() {
	defer e.background.Done()
	tick := cadence.Next(noteTick)
	noted, seen := e.proven.Applied, uint64(0)
	var last time.Time
	for stopping := false; !stopping; {
		select {
		case <-tick:
			tick = cadence.Next(noteTick)
		case <-e.stop:
			stopping = true
		}
		w := e.known()
		// Under load the index changes on every tick, so writes are limited to one per noteEvery. Once the index stops
		// moving it is written immediately, so that the note of an idle member is exact.
		if w.Applied > noted && (stopping || w.Applied == seen || time.Since(last) >= noteEvery) {
			// The note has a size limit, and openNote checks only the stretch of the last entry.
			if s, ok := w.At(w.Applied); ok {
				w.Stretches = []raftrpc.Stretch{s}
			}
			text := encodeWritten(w)
			if e.opts.Durability == Fsync {
				text = slices.Concat(syncedMark, text)
			}
			if err := e.note.Write(text); err != nil {
				// The note is an extra safeguard that Raft does not depend on, so the engine keeps running without it.
				e.opts.Logger.Warn("after a crash this member may not know which of its log entries were committed", "error", err)
				return
			}
			noted, last = w.Applied, time.Now()
		}
		seen = w.Applied
	}
}

func (e *Engine) Follow(master string, term uint64, log raftrpc.Written) error {
	for _, known := range []raftrpc.Written{e.known(), e.proven} {
		from, lacks := log.Lacks(known, false)
		if !lacks {
			continue
		}
		// Asked last: whoever made this member know of the entry has also told it a term, and a master of an
		// earlier one may lack the entry. Raft does not listen to that one.
		r := e.raftUp.Load()
		if r == nil {
			return errStarting
		}
		if term < r.CurrentTerm() {
			return nil
		}
		e.lacking.Store(&followed{master, term})
		e.refuse(master)
		// The message may be an old one, of a master that has lost its place long ago.
		name := raftrpc.NameOf(master)
		if !e.opts.Transport.CanSpare(name, e.others()[name], e.Group()) {
			return fmt.Errorf("member %s refuses %s as its master, which lacks log entries that were committed", e.id(), name)
		}
		return e.keepCommitted(name, from, known.Applied)
	}
	return e.failure()
}

func (e *Engine) MayElect(candidate string, log raftrpc.Written) bool {
	if e.raftUp.Load() == nil {
		return true // Raft refuses by itself
	}
	for _, known := range []raftrpc.Written{e.known(), e.proven} {
		if _, lacks := log.Lacks(known, true); lacks {
			// One that is only behind asks too, and Raft would refuse it as well.
			if _, differs := log.Lacks(known, false); differs {
				e.refuse(candidate)
			}
			return false
		}
	}
	return true
}

// refusal is the latest member that could not be this one's master, because it lacks committed entries.
type refusal struct {
	identity string
	at       time.Time
}

func (e *Engine) refuse(identity string) {
	if last := e.refused.Swap(&refusal{identity, time.Now()}); last == nil || last.identity != identity {
		e.opts.Logger.Warn("rejecting a master that lacks committed log entries", "member", raftrpc.NameOf(identity))
	}
}

// refusalCounts is for how long a refusal explains why there is no master. Elections are tried much more often.
const refusalCounts = 10 * time.Second

// refusalWarning says why members that could elect a master do not, "" when that is not the reason.
func (e *Engine) refusalWarning() string {
	r := e.refused.Load()
	if r == nil || time.Since(r.at) > refusalCounts {
		return ""
	}
	return fmt.Sprintf("this member and %s cannot follow each other, because each may have acknowledged tasks that the other one lacks. Start the members that are missing: the majority decides. "+
		"If they are lost permanently, see \"Data that nobody may use\" in docs/recovery.md", raftrpc.NameOf(r.identity))
}

// followed is the first master of a term that this member has heard of.
type followed struct {
	master string
	term   uint64
}

// HasRival implements raftrpc.Host. It does not ask Raft whom it follows: heartbeats are handled beside Raft's own
// goroutine, so Raft may take the master of the term before for that of the new one, until the next heartbeat.
func (e *Engine) HasRival(master string, term uint64) (rival, follows bool) {
	// State and term cannot be read atomically. The second check catches a master that stepped down in between.
	if r := e.raftUp.Load(); r != nil && r.State() == raft.Leader && r.CurrentTerm() == term && r.State() == raft.Leader {
		return true, true
	}
	if l := e.lacking.Load(); l != nil && *l == (followed{master, term}) {
		return true, false // it must not count on this member
	}
	first := e.hear(master, term)
	if first.term > term || first.master == master {
		return false, false // Raft does not listen to an earlier one
	}
	return true, e.knownMaster() != ""
}

// hear notes who the master of a term is, and returns the first one that this member has heard of, or that
// of a later term.
func (e *Engine) hear(master string, term uint64) followed {
	now := &followed{master, term}
	for {
		first := e.followed.Load()
		if first != nil && first.term >= term {
			return *first
		}
		if e.followed.CompareAndSwap(first, now) {
			return *now
		}
	}
}

// forgotten is the error of a member that holds committed entries which its master lacks.
type forgotten struct{ error }

// keepCommitted ends the engine, because the master has other entries than the committed ones here.
func (e *Engine) keepCommitted(master string, from, to uint64) error {
	e.fail(heldBack{forgotten{fmt.Errorf("replica set %s: the master, %s, lacks log entries that were committed. This member has them, from entry %d or earlier up to entry %d at least, "+
		"and they may hold acknowledged tasks that no other member has. Probably a member was started from an older copy of its data directory, or from a copy of another member's. "+
		"This member has left service and keeps its data. Keep the directory %s. To restore the replica set from it, and LOSE what the others have acknowledged since, stop all its nodes and run: switchyard recover %s. "+
		"To discard its data, move the directory away and start with an empty one; the other members will rebuild it. "+
		"To save both, see \"Data that nobody may use\" in docs/recovery.md",
		e.opts.Transport.ReplicaSet(), master, from, to, e.dir, e.dir)}})
	return e.failure()
}
