package relay

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// The pause after a page that is not full grows from busyPause to idlePause.
	busyPause, idlePause = 5 * time.Millisecond, 100 * time.Millisecond
	// longestPause is that of a held lane, and of a database that fails.
	longestPause = 2 * time.Second
	// A queue that is slower than mainPatience is held, and then gets more time.
	mainPatience, heldPatience = time.Second, 5 * time.Second
	// upkeepInterval is how often the whole table is read, and old marks are removed.
	upkeepInterval = time.Minute
)

// DefaultKeepMarks is how long first_time remembers a key.
const DefaultKeepMarks = 30 * 24 * time.Hour

// A Relay serves one database and one namespace. All its exported fields must be set.
type Relay struct {
	DB        *DB
	Tasks     v1.TaskServiceClient
	Namespace string
	// KeepMarks is 0 to keep them for ever.
	KeepMarks time.Duration
	Log       *slog.Logger

	tally tally

	mu sync.Mutex
	at position
	// rewinds counts how often at was set back.
	rewinds int
	held    map[string]*heldLane
}

type heldLane struct {
	pause pace.Pause
	due   time.Time
}

// Run relays until ctx ends. It outlasts all failures of the database and the server.
func (r *Relay) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { r.retryHeld(ctx) })
	loops.Go(func() { r.keepUp(ctx) })
	defer loops.Wait()
	idle, failing := pace.Doubling(busyPause, idlePause), pace.Jittered(idlePause, longestPause)
	for ctx.Err() == nil {
		o, err := r.mainRound(ctx)
		if err != nil {
			failing.Sleep(ctx)
			continue
		}
		if failing.Reset(); len(o.rows) > 0 {
			idle.Reset()
		}
		if !o.full {
			idle.Sleep(ctx)
		}
	}
}

func (r *Relay) mainRound(ctx context.Context) (outcome, error) {
	r.mu.Lock()
	at, rewinds, held := r.at, r.rewinds, slices.AppendSeq([]string{}, maps.Keys(r.held))
	r.mu.Unlock()
	o, err := r.round(ctx, mainLock, mainPatience, mainPage, at.cursor, at.snapshot, held)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hold(o.rows); err != nil {
		r.rewind(position{})
	} else if o.locked && rewinds == r.rewinds {
		r.at = o.next
	}
	return o, err
}

// rewind and hold need mu.
func (r *Relay) rewind(to position) { r.at, r.rewinds = to, r.rewinds+1 }

func (r *Relay) hold(rows []*row) {
	if r.held == nil {
		r.held = map[string]*heldLane{}
	}
	for _, row := range rows {
		if row.fate == left && r.held[row.blocker] == nil {
			r.held[row.blocker] = &heldLane{pause: pace.Jittered(idlePause, longestPause)}
		}
	}
}

func (r *Relay) retryHeld(ctx context.Context) {
	for more := false; ctx.Err() == nil && (more || pace.Sleep(ctx, idlePause)); {
		r.mu.Lock()
		lanes := maps.Clone(r.held)
		r.mu.Unlock()
		more = false
		for name, lane := range lanes {
			if ctx.Err() == nil && !time.Now().Before(lane.due) {
				more = r.laneRound(ctx, name, lane) || more
			}
		}
	}
}

// laneRound relays a page of a held lane, and reports whether the next one can follow at once.
func (r *Relay) laneRound(ctx context.Context, name string, lane *heldLane) (more bool) {
	r.mu.Lock()
	before, rewinds := r.at, r.rewinds
	r.mu.Unlock()
	o, _ := r.round(ctx, heldLock, heldPatience, lanePage, name) // It has reported its error.
	// Only members make room for tasks that wait for batches, and they may be on a later page.
	if o.full && slices.ContainsFunc(o.rows, (*row).refusedAsDependent) {
		members, _ := r.round(ctx, heldLock, heldPatience, memberPage, name)
		o.rows = append(o.rows, members.rows...)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hold(o.rows); slices.ContainsFunc(o.rows, func(r *row) bool { return r.fate != left }) {
		lane.pause.Reset()
	}
	if !o.locked || slices.ContainsFunc(o.rows, func(r *row) bool { return r.fate == left && r.blocker == name }) {
		lane.due = time.Now().Add(lane.pause.Next())
		return false
	}
	// The lane's rows up to the earlier position are gone. The main loop may have passed newer ones since.
	if !o.full && rewinds == r.rewinds {
		delete(r.held, name)
		r.rewind(before)
	}
	return o.full
}

func (r *Relay) keepUp(ctx context.Context) {
	for ok := true; ok; ok = pace.Sleep(ctx, upkeepInterval) {
		r.mu.Lock()
		r.rewind(position{})
		r.mu.Unlock()
		if err := r.DB.removeMarks(ctx, r.KeepMarks); err != nil && ctx.Err() == nil {
			r.Log.Warn("cannot remove old marks of first_time", "error", explain(err))
		}
	}
}
