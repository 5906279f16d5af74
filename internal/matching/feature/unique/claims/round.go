package claims

import (
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The claims are only in the store, so adds with unique values are decided in rounds, one at a time:
//
//  1. Begin: from now on, the round records every change of a claim.
//  2. Want, Reads: when all earlier batches are durable, it reads the values of the adds that wait by then.
//  3. Got, Decide: it corrects what it has read by the recorded changes. The partition decides these adds in order, and calls End
//     within the same event.
//
// So racing adds see each other and share a read and a write.

const (
	// roundValues bounds the values of a round, give or take one request, and its claim expiries.
	roundValues = 2048
	// roundReads bounds the reads that share them. In a cluster, each value costs a round trip.
	roundReads = 16
)

type round struct {
	look  uint64 // the number of the partition's lookup
	after uint64 // its reads begin when this batch is durable
	// expiriesFrom is the time of the first claim expiry, if that was due when the round began, and otherwise math.MaxInt64.
	expiriesFrom int64
	reads        int // under way
	deciding     bool
	changes      []change // until it is deciding
	Found
}

// change is a claim that was written or deleted.
type change struct {
	rows.Claim
	deleted bool
}

// Value is what a round knows about a value.
type Value struct {
	Claims unique.Claims
	more   bool // there are other live tasks between the oldest and the newest
	// forgotten has the sequence numbers of the tasks of which only their windows are left.
	forgotten []uint64
}

// Outdated reports whether the round knows too little: all the tasks that it has read have ended since, and there are others.
func (v *Value) Outdated() bool {
	return v.more && !slices.ContainsFunc(v.Claims, func(c rows.Claim) bool { return c.Kind == rows.ClaimLive })
}

// Forgotten reports whether only the window of a task is left.
func (v *Value) Forgotten(seq uint64) bool { return slices.Contains(v.forgotten, seq) }

// Task is a live task, as it was when the partition's lookup Look began.
type Task struct {
	rows.Found
	Look  uint64
	Whole bool // it has its payload and headers
	// added are the operations with which this round has added the task. Found is made from them if it is needed.
	added rows.Operations
}

// NeedsTimeToLive reports whether a task gets its queue's time to live, if there is one, when it is released.
func (t *Task) NeedsTimeToLive() bool {
	return t.Held.Reasons == rows.HeldByValue && !t.Started() && t.Body.ExpiresAt == 0
}

// InRound reports whether a round has begun and not ended.
func (x *Index) InRound() bool { return x.round != nil }

// Begin begins a round, with a lookup of the partition that lasts as long.
func (x *Index) Begin(look uint64, now turn.State) {
	x.round = &round{look: look, after: now.Newest, expiriesFrom: math.MaxInt64, Found: nothingFound()}
}

// TakeExpiries has a round that has just begun read the claim expiries that are due.
func (x *Index) TakeExpiries() {
	// The read sees all claim expiries up to now. Later ones set the time anew.
	x.round.expiriesFrom = x.expiries.Next
	x.expiries.Next = math.MaxInt64
}

// MayRead reports whether it is time for the reads of the round.
func (x *Index) MayRead(now turn.State) bool {
	return x.round.reads == 0 && now.Readable(x.round.after)
}

// Wanted collects the values of a round.
type Wanted struct {
	index     *Index
	names     []rows.UniqueName // that have to be read, in a repeatable order
	withTasks map[rows.UniqueName]bool
}

// Want begins to collect the values of the round.
func (x *Index) Want() Wanted { return Wanted{index: x, withTasks: map[rows.UniqueName]bool{}} }

// Add adds the value of an add with a rule.
func (w *Wanted) Add(name rows.UniqueName, rule unique.Rule) {
	if w.index.IsNew(name) {
		w.index.round.values[name] = &Value{}
		return
	}
	tasks, seen := w.withTasks[name]
	// KeepFirst changes no task, so the claims are all that it needs.
	w.withTasks[name] = tasks || rule.Mode != unique.KeepFirst
	if !seen {
		w.names = append(w.names, name)
	}
}

// Full reports whether the round should take no further request.
func (w *Wanted) Full() bool { return len(w.names)+len(w.index.round.values) >= roundValues }

// Reads returns the reads of the round. Each keeps up to bodyBytes of the bodies whose release will start a time to live.
func (w *Wanted) Reads(now int64, bodyBytes int) []Read {
	r := w.index.round
	// There is at least one read, and the first one also brings the claim expiries.
	r.reads = min(1+len(w.names)/16, roundReads)
	reads := make([]Read, r.reads)
	for n := range reads {
		reads[n] = Read{names: map[rows.UniqueName]bool{}, expiriesFrom: math.MaxInt64, now: now, look: r.look, bodyBytes: bodyBytes}
		for i := n; i < len(w.names); i += len(reads) {
			reads[n].names[w.names[i]] = w.withTasks[w.names[i]]
		}
	}
	reads[0].expiriesFrom = r.expiriesFrom
	return reads
}

// Got takes the result of a read, and reports whether that was the last one.
func (x *Index) Got(found Found) (complete bool) {
	r := x.round
	maps.Copy(r.values, found.values)
	maps.Copy(r.tasks, found.tasks)
	maps.Copy(r.dead, found.dead)
	r.expiries = append(r.expiries, found.expiries...)
	x.expiries.Next = min(x.expiries.Next, found.nextExpiry)
	r.reads--
	return r.reads == 0
}

// Decide brings a round up to date that knows all its values. From now until End, it follows each change at once.
func (x *Index) Decide() {
	r := x.round
	// A read may have seen some of the changes. Repeating all of them in order gives the same result either way.
	r.deciding = true
	for _, change := range r.changes {
		r.note(change)
	}
}

// note keeps the round, if there is one, up to date with a change.
func (r *round) note(change change) {
	if r == nil || change.Kind == rows.ClaimDead {
		return
	}
	// Until all reads have returned, a result could overwrite the change.
	if !r.deciding {
		r.changes = append(r.changes, change)
	} else if v := r.values[change.Name]; v != nil {
		v.Claims = slices.DeleteFunc(v.Claims, func(c rows.Claim) bool { return c.ClaimRef == change.ClaimRef })
		if !change.deleted {
			v.Claims = append(v.Claims, change.Claim)
		}
	}
}

// Value returns what the round knows about one of its values.
func (x *Index) Value(name rows.UniqueName) *Value { return x.round.values[name] }

// Task returns a live task that the round has read or added, or nil. It may have changed since.
func (x *Index) Task(seq uint64) *Task { return x.round.tasks[seq] }

// Current returns the task of a live claim, or nil if it has changed and must be read again.
func (x *Index) Current(claim *rows.Claim, changedSince func(look, seq uint64) bool) *Task {
	t := x.round.tasks[claim.Seq]
	if t == nil || changedSince(t.Look, claim.Seq) {
		return nil
	}
	// The task is not in the store yet, so its rows are read from the batch.
	if t.added != nil {
		f, ok, err := rows.FindTask(t.added, x.meta.UID, claim.Task.ID)
		if err != nil || !ok || f.Gone {
			return nil
		}
		t.Found = f
		t.added = nil
	}
	return t
}

// Added tells the round of a task that some operations have just added. The next add may have the same value, and then needs to
// know which state the task has got.
func (x *Index) Added(seq, look uint64, operations rows.Operations) {
	x.filters.added++
	x.round.tasks[seq] = &Task{Look: look, added: operations, Whole: true}
}

// Dead returns the dead tasks that the round has read for the claim expiry of a completed task, and the number of its lookup.
func (x *Index) Dead(name rows.UniqueName) (tasks []rows.StoredTask, look uint64) {
	return x.round.dead[name], x.round.look
}

// Expiries returns the claim expiries that the round has read.
func (x *Index) Expiries() []rows.ClaimExpiry { return x.round.expiries }

// End ends the round.
func (x *Index) End() { x.round = nil }
