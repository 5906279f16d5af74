package convert

import (
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// AttemptsProto returns the last attempts of a task as users see them, including the one that is running.
func AttemptsProto(v rows.View, uid uint64, f *rows.Found, c search.Clock) ([]*v1.Attempt, error) {
	task := f.StoredTask
	if f.Kept != nil {
		task.Attempt = f.Kept.Failures
	}
	history, err := rows.Attempts(v, uid, &task)
	if err != nil {
		return nil, err
	}
	var all []*v1.Attempt
	for _, a := range history {
		// The history has only short forms, but the task's state has the last error in full.
		if a.Number == f.EndedAttempts() && a.ShortFor(f.LastError) {
			a.Error = f.LastError
		}
		all = append(all, attemptProto(&a))
	}
	if f.State == rows.StoredLeased {
		all = append(all, &v1.Attempt{Number: f.Attempt, StartedAt: Timestamp(f.StartedAt + c.Drift), WorkerIdentity: f.Identity, WorkerVersion: f.WorkerVersion, Outcome: v1.Attempt_OUTCOME_RUNNING})
	}
	if k := f.Kept; k.Whole() && (f.Ended == rows.EndingNone || k.StartedAt != 0) {
		last := &v1.Attempt{Number: k.Attempt, StartedAt: Timestamp(k.StartedAt), WorkerIdentity: k.Worker, WorkerVersion: k.Version}
		if n := len(all); n > 0 && all[n-1].Number == k.Attempt {
			last, all = all[n-1], all[:n-1] // It has completed the task after its lease had expired.
		}
		last.EndedAt = Timestamp(k.CompletedAt)
		last.Outcome = v1.Attempt_OUTCOME_COMPLETED
		last.Error = ""
		last.ErrorType = ""
		if f.Ended != rows.EndingNone {
			last.Outcome = v1.Attempt_OUTCOME_CANCELLED
		}
		all = append(all, last)
	}
	return all[max(len(all)-rows.KeptAttempts, 0):], nil
}

func attemptProto(a *rows.Attempt) *v1.Attempt {
	outcome := v1.Attempt_OUTCOME_FAILED
	if a.Expired {
		outcome = v1.Attempt_OUTCOME_LEASE_EXPIRED
	}
	return &v1.Attempt{Number: a.Number, StartedAt: Timestamp(a.StartedAt), EndedAt: Timestamp(a.EndedAt),
		WorkerIdentity: a.Worker, Error: ValidText(a.Error), Outcome: outcome, WorkerVersion: a.Extensions.WorkerVersion(), ErrorType: a.ErrorType()}
}

// EarlierProto returns Task.earlier, or nil.
func EarlierProto(v rows.View, uid uint64, f *rows.Found) (*v1.EarlierAttempts, error) {
	archive, err := f.Earlier(v, uid)
	if err != nil || len(archive.Attempts)+len(archive.Redrives) == 0 {
		return nil, err
	}
	earlier := &v1.EarlierAttempts{}
	for i := range archive.Attempts {
		earlier.Attempts = append(earlier.Attempts, attemptProto(&archive.Attempts[i]))
	}
	for _, r := range archive.Redrives {
		earlier.Redrives = append(earlier.Redrives, &v1.EarlierAttempts_Redrive{RedrivenAt: Timestamp(r.At), Attempts: r.Attempts})
	}
	return earlier, nil
}

// ValidText removes what is left of a character that was cut. A response with invalid UTF-8 could not be sent.
func ValidText(s string) string { return strings.ToValidUTF8(s, "") }
