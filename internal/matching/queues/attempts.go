package queues

import (
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/search"
)

// AttemptsProto returns the last attempts of a task as users see them, including the one that is running.
func AttemptsProto(v rows.View, uid uint64, f *rows.Found, c search.Clock) ([]*v1.Attempt, error) {
	history, err := rows.Attempts(v, uid, &f.StoredTask)
	if err != nil {
		return nil, err
	}
	var all []*v1.Attempt
	for _, a := range history {
		// The history has only short forms, but the task's state has the last error in full.
		if a.Number == f.EndedAttempts() && a.Error == rows.ShortError(f.LastError) {
			a.Error = f.LastError
		}
		outcome := v1.Attempt_OUTCOME_FAILED
		if a.Expired {
			outcome = v1.Attempt_OUTCOME_LEASE_EXPIRED
		}
		all = append(all, &v1.Attempt{Number: a.Number, StartedAt: Timestamp(a.StartedAt), EndedAt: Timestamp(a.EndedAt),
			WorkerIdentity: a.Worker, Error: validText(a.Error), Outcome: outcome})
	}
	if f.State == rows.StoredLeased {
		all = append(all, &v1.Attempt{Number: f.Attempt, StartedAt: Timestamp(f.StartedAt + c.Drift), WorkerIdentity: f.Identity, Outcome: v1.Attempt_OUTCOME_RUNNING})
	}
	return all[max(len(all)-rows.KeptAttempts, 0):], nil
}

// validText removes what is left of a character that was cut. A response with invalid UTF-8 could not be sent.
func validText(s string) string { return strings.ToValidUTF8(s, "") }
