package relay

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// The pause after a page that is not full grows from busyPause to idlePause.
	busyPause, idlePause = 5 * time.Millisecond, 100 * time.Millisecond
	// longestPause is that of a blocked lane, and of a database that fails.
	longestPause = 2 * time.Second
	// A queue that is slower than mainTimeout is blocked, and then gets more time.
	mainTimeout, retryTimeout = time.Second, 5 * time.Second
	// upkeepInterval is how often the whole table is read, and old idempotency keys are removed.
	upkeepInterval = time.Minute
)

// DefaultKeepMarks is how long first_time remembers a key.
const DefaultKeepMarks = 30 * 24 * time.Hour

// A Relay serves one database and one namespace.
type Relay struct {
	DB     *DB
	Tasks  v1.TaskServiceClient
	Server v1.ServerServiceClient
	// Address is that of the server.
	Address   string
	Namespace string
	// ImplicitNamespace says that nobody has chosen it, so it may be the wrong one. Rows for another then wait instead of being rejected.
	ImplicitNamespace bool
	// StopsWithServer is set for the relay within a development server.
	StopsWithServer bool
	// KeepMarks is 0 to keep them for ever.
	KeepMarks time.Duration
	Log       *slog.Logger

	tally  tally
	health health

	mu sync.Mutex
	at position
	// database identifies the one to which at applies.
	database string
	// rewinds counts how often at was set back. A round may store a position only if the count has not changed since it began.
	// Otherwise it would undo the rewind, and rows would be skipped.
	rewinds int
	blocked map[string]*blockedLane
}

// blockedLane is the retry state of a lane that the main loop leaves out.
type blockedLane struct {
	pause pace.Pause
	// due is the time of the next round, and searchDue that of the next search for rows that block batches.
	due, searchDue time.Time
	// why says for each queue why its rows in the lane were last deferred.
	why map[string]*reason.Error
}

// Run relays until ctx ends. It outlasts all failures of the database and the server.
func (r *Relay) Run(ctx context.Context) {
	checks := newChecker(r)
	checks.check(ctx)
	defer checks.leave()
	var loops sync.WaitGroup
	loops.Go(func() { checks.run(ctx) })
	loops.Go(func() { r.retryBlocked(ctx) })
	loops.Go(func() { r.maintain(ctx) })
	defer loops.Wait()
	idle := pace.Doubling(busyPause, idlePause)
	failing := pace.Jittered(idlePause, longestPause)
	for ctx.Err() == nil {
		if !r.health.mayRelay() {
			idle.Sleep(ctx)
			continue
		}
		o, err := r.mainRound(ctx)
		if err != nil {
			failing.Sleep(ctx)
			continue
		}
		failing.Reset()
		if len(o.rows) > 0 {
			idle.Reset()
		}
		if !o.full {
			idle.Sleep(ctx)
		}
	}
}

// mainRound relays the next page of the lanes that are not blocked, and advances the position.
func (r *Relay) mainRound(ctx context.Context) (outcome, error) {
	r.mu.Lock()
	at := r.at
	rewinds := r.rewinds
	blocked := slices.AppendSeq([]string{}, maps.Keys(r.blocked))
	r.mu.Unlock()
	o, err := r.round(ctx, nextRound, at.cursor, at.snapshot, blocked)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blockLanes(o.rows)
	if err != nil {
		r.rewind(position{})
	} else if o.locked && rewinds == r.rewinds {
		r.at = o.next
	}
	return o, err
}

// sameDatabase reports whether the position applies to a database, and otherwise drops it.
func (r *Relay) sameDatabase(database string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	same := r.database == database || r.database == ""
	r.database = database
	if !same {
		r.rewind(position{})
		r.DB.pool.Reset() // Other connections may still lead to the old one.
	}
	return same
}

// rewind sets the position back, which is always safe: it only makes the main loop read more. The caller holds mu.
func (r *Relay) rewind(to position) {
	r.at = to
	r.rewinds++
}

// blockLanes hands the lanes of deferred rows to the retry loop. The position must not pass such a row before that, or neither
// loop would find it. The caller holds mu.
func (r *Relay) blockLanes(rows []*row) {
	if r.blocked == nil {
		r.blocked = map[string]*blockedLane{}
	}
	// The first row of a queue has the cause, and the others may only wait for it.
	for _, row := range slices.Backward(rows) {
		if row.state != deferred || row.foreign {
			continue
		}
		if r.blocked[row.blocker] == nil {
			r.blocked[row.blocker] = &blockedLane{pause: pace.Jittered(idlePause, longestPause), why: map[string]*reason.Error{}}
		}
		r.blocked[row.blocker].why[row.queue] = reason.From(row.why)
	}
}

// retryBlocked is the second loop. It retries each blocked lane with its own backoff, so that one failing queue delays no other.
func (r *Relay) retryBlocked(ctx context.Context) {
	for more := false; ctx.Err() == nil && (more || pace.Sleep(ctx, idlePause)); {
		r.mu.Lock()
		lanes := maps.Clone(r.blocked)
		r.mu.Unlock()
		more = false
		for name, lane := range lanes {
			if ctx.Err() == nil && r.health.mayRelay() && !time.Now().Before(lane.due) {
				more = r.laneRound(ctx, name, lane) || more
			}
		}
	}
}

// laneRound relays a page of a blocked lane, and reports whether the next one can follow at once.
func (r *Relay) laneRound(ctx context.Context, name string, lane *blockedLane) (more bool) {
	r.mu.Lock()
	before, rewinds := r.at, r.rewinds
	r.mu.Unlock()
	o, _ := r.round(ctx, retryRound, name, r.ImplicitNamespace, r.Namespace) // It has reported its error.
	if i := slices.IndexFunc(o.rows, func(r *row) bool { return reason.Of(r.why) == reason.QueueFull }); i >= 0 {
		o.rows = append(o.rows, r.unblockBatches(ctx, o.rows[i].queue, lane)...)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blockLanes(o.rows)
	if slices.ContainsFunc(o.rows, func(r *row) bool { return r.state != deferred }) {
		lane.pause.Reset()
	}
	if !o.locked || slices.ContainsFunc(o.rows, func(r *row) bool { return r.state == deferred && r.blocker == name }) {
		lane.due = time.Now().Add(lane.pause.Next())
		return false
	}
	// The lane's rows up to the earlier position are gone. The main loop may have passed newer ones since.
	if !o.full && rewinds == r.rewinds {
		delete(r.blocked, name)
		r.health.noteReleased()
		r.rewind(before)
	}
	return o.full
}

// maintain regularly rescans the table from its start, and removes old idempotency keys.
func (r *Relay) maintain(ctx context.Context) {
	for ok := true; ok; ok = pace.Sleep(ctx, upkeepInterval) {
		r.mu.Lock()
		r.rewind(position{})
		r.mu.Unlock()
		// Only the owner says how long idempotency keys are kept.
		if !r.health.mayRelay() {
			continue
		}
		if err := r.DB.removeIdempotencyKeys(ctx, r.KeepMarks); err != nil && ctx.Err() == nil {
			r.Log.Warn("cannot remove old marks of first_time", "error", explain(err))
		}
	}
}
