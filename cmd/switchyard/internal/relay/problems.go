package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard/api/reason"
)

// Reasons that only a relay gives.
const (
	reasonOtherServer = "OTHER_SERVER"
	reasonNoRelay     = "NO_RELAY"
	reasonDatabase    = "DATABASE_ERROR"
	reasonParentWaits = "PARENT_WAITS"
)

const (
	// A stored problem counts for problemLife, and is written again after a third of that.
	problemLife = 30 * time.Second
	// maxProblems limits the queues that a relay reports on.
	maxProblems = 1000
)

// A Problem says why a relay leaves the rows of a queue, or all rows if Queue is empty.
type Problem struct {
	Relay   string `json:"relay"`
	Queue   string `json:"-"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

func problemOf(queue string, err error) Problem {
	p := Problem{Queue: queue, Reason: reasonDatabase, Message: err.Error()}
	if e, ok := errors.AsType[*reason.Error](err); ok {
		p.Reason = e.Reason()
		p.Message = e.Message()
	}
	return p
}

// ofDatabase reports whether the error of a check or a round is the database's. All others have a reason.
func ofDatabase(err error) bool {
	_, ok := errors.AsType[*reason.Error](err)
	return err != nil && !ok
}

func (db *DB) problems(ctx context.Context) ([]Problem, error) {
	rows, _ := db.pool.Query(ctx, `SELECT relay, queue, reason, message FROM switchyard_outbox.problems
		WHERE seen_at > now() - make_interval(secs => $1) ORDER BY seen_at, relay`, problemLife.Seconds())
	return pgx.CollectRows(rows, pgx.RowToStructByPos[Problem])
}

// storeProblems replaces the problems of a relay, and deletes those of relays that are gone.
func (db *DB) storeProblems(ctx context.Context, relay string, problems map[string]Problem) error {
	var b pgx.Batch
	b.Queue("DELETE FROM switchyard_outbox.problems WHERE relay = $1 OR seen_at < now() - make_interval(secs => $2)", relay, problemLife.Seconds())
	for _, p := range problems {
		b.Queue("INSERT INTO switchyard_outbox.problems (relay, queue, reason, message) VALUES ($1, $2, $3, left($4, 1000))", relay, p.Queue, p.Reason, ascii(p.Message))
	}
	return db.pool.SendBatch(ctx, &b).Close()
}

// problems returns the current ones by queue.
func (r *Relay) problems() map[string]Problem {
	all := map[string]Problem{}
	if err := r.health.blocker(); err != nil {
		all[""] = problemOf("", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.blocked)) {
		for queue, why := range r.blocked[name].why {
			// What holds up a queue's own lane concerns most of its rows.
			if _, known := all[queue]; len(all) < maxProblems && (!known || name == queue) {
				all[queue] = problemOf(queue, why)
			}
		}
	}
	return all
}
