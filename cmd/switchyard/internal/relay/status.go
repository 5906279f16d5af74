package relay

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Counts describes some rows.
type Counts struct {
	Waiting       int64   `json:"waiting"`
	OldestSeconds float64 `json:"oldest_seconds"`
	Rejected      int64   `json:"rejected"`
}

// QueueStatus counts the rows of a queue.
type QueueStatus struct {
	Queue string `json:"queue"`
	Counts
	// Reason and Message say why rows wait, if that is known.
	Reason  string `json:"reason,omitempty" db:"-"`
	Message string `json:"message,omitempty" db:"-"`
}

// Sum counts the rows of several queues.
func Sum(queues []QueueStatus) (all Counts) {
	for _, q := range queues {
		all = Counts{all.Waiting + q.Waiting, max(all.OldestSeconds, q.OldestSeconds), all.Rejected + q.Rejected}
	}
	return all
}

// Queues returns the queues that have rows.
func (db *DB) Queues(ctx context.Context) ([]QueueStatus, error) {
	rows, _ := db.pool.Query(ctx, `SELECT queue, coalesce(w.n, 0), greatest(extract(epoch FROM now() - oldest), 0)::float8, coalesce(r.n, 0)
		FROM (SELECT queue, count(*) n, min(created_at) oldest FROM switchyard_outbox.tasks GROUP BY queue) w
		FULL JOIN (SELECT queue, count(*) n FROM switchyard_outbox.rejected GROUP BY queue) r USING (queue) ORDER BY queue`)
	return pgx.CollectRows(rows, pgx.RowToStructByPos[QueueStatus])
}

// Status is the state of an outbox.
type Status struct {
	Counts
	Version int           `json:"schema_version"`
	Queues  []QueueStatus `json:"queues"`
	// Owner is nil until a relay has claimed the outbox.
	Owner *Owner `json:"owner"`
	// IdleRelays are those that take no rows at all.
	IdleRelays []Problem `json:"idle_relays"`
}

// RecordsOwner reports whether the schema has the tables of the owner and of the relays' problems.
func (s *Status) RecordsOwner() bool { return s.Version >= ownerVersion }

// TakesCosts reports whether the schema accepts tasks with a cost.
func (s *Status) TakesCosts() bool { return s.Version >= costVersion }

// Status counts the rows, and says why they wait.
func (db *DB) Status(ctx context.Context) (s Status, err error) {
	if s.Version, err = db.Version(ctx); err != nil {
		return s, err
	}
	if s.Queues, err = db.Queues(ctx); err != nil {
		return s, err
	}
	s.Counts = Sum(s.Queues)
	s.IdleRelays = []Problem{}
	if !s.RecordsOwner() {
		return s, nil
	}
	problems, err := db.problems(ctx)
	if err == nil {
		s.Owner, err = scanOwner(db.pool.QueryRow(ctx, selectOwner))
	}
	var foreign []Problem
	if s.Owner != nil {
		foreign, err = db.foreignRows(ctx, s.Owner.Namespace)
	}
	if err == nil {
		s.explain(append(foreign, problems...))
	}
	// A role for monitoring may have been granted only the tables of rows.
	if sqlState(err) == forbidden {
		return s, nil
	}
	return s, err
}

// foreignRows returns a problem for each queue that has rows for another namespace.
func (db *DB) foreignRows(ctx context.Context, namespace string) ([]Problem, error) {
	rows, _ := db.pool.Query(ctx, `SELECT queue, min(options ->> 'namespace') FROM switchyard_outbox.tasks
		WHERE options ->> 'namespace' NOT IN ('', $1) GROUP BY queue`, namespace)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (Problem, error) {
		var queue, meant string
		err := row.Scan(&queue, &meant)
		return problemOf(queue, errUnnamedNamespace(meant)), err
	})
}

// explain finds the reason for each queue with waiting rows. Of several problems, the last one counts.
func (s *Status) explain(problems []Problem) {
	byQueue := map[string]Problem{}
	for _, p := range problems {
		byQueue[p.Queue] = p
		if p.Queue == "" {
			s.IdleRelays = append(s.IdleRelays, p)
		}
	}
	unserved := Problem{Reason: reasonNoRelay, Message: "no relay is running, or none can write to this database"}
	for _, p := range s.IdleRelays {
		if unserved.Reason == reasonNoRelay || p.Reason != reasonOtherServer {
			unserved = p
		}
	}
	for i, q := range s.Queues {
		why := byQueue[q.Queue]
		silent := s.Owner == nil || s.Owner.silence() > 2*renewInterval
		failing := unserved.Reason != reasonNoRelay && unserved.Reason != reasonOtherServer
		if silent || (failing && why.Reason == "") {
			why = unserved
		}
		if q.Waiting > 0 {
			s.Queues[i].Reason = why.Reason
			s.Queues[i].Message = why.Message
		}
	}
}
