package queues

import (
	"context"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/search"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ViewRows returns what fn finds in the rows of a bucket at one moment. A view runs again
// when the bucket moves or its member is lost meanwhile; so fn returns all that it finds,
// made anew, and changes nothing outside of itself. This is the package's only way to a view.
func ViewRows[T any](ctx context.Context, r *router.Router, b shard.BucketID, mode router.Mode, fn func(*storage.View) (T, error)) (found T, err error) {
	if err := r.View(ctx, b, mode, keepResult(&found, fn)); err != nil {
		var none T
		return none, err
	}
	return found, nil
}

// ViewLocalRows is ViewRows with router.ViewLocalMaster. Unless ok is set, the caller has to use ViewRows, which reports any error.
func ViewLocalRows[T any](ctx context.Context, r *router.Router, b shard.BucketID, fn func(*storage.View) (T, error)) (found T, ok bool) {
	ok = r.ViewLocalMaster(ctx, b, keepResult(&found, fn))
	return found, ok
}

func keepResult[T any](found *T, fn func(*storage.View) (T, error)) func(*storage.View) error {
	return func(v *storage.View) (err error) {
		defer func() {
			if p := recover(); p != nil { // the store has things to give back
				err = Caught(p)
			}
		}()
		if ViewsRunTwice {
			if _, err := fn(v); err != nil {
				return err
			}
		}
		*found, err = fn(v)
		return err
	}
}

// ViewsRunTwice has every view run a second time. Tests set it, so that a function that
// does not bear that shows.
var ViewsRunTwice bool

// StoredMeta reads a partition's meta row; not ok when there is none.
func (q *Queues) StoredMeta(ctx context.Context, id routing.Partition) (m rows.Meta, ok bool, err error) {
	found, err := ViewRows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (*rows.Meta, error) { return ViewMeta(v, id) })
	if err != nil || found == nil {
		return m, false, q.StoreError(err)
	}
	return *found, true, nil
}

// ViewStored returns what fn finds in the rows of a partition, without its owner, or the zero value if it has no rows.
func ViewStored[T any](ctx context.Context, q *Queues, id routing.Partition, fn func(v *storage.View, uid uint64) (T, error)) (T, error) {
	if q.router == nil {
		var none T
		return none, errNoStore
	}
	found, err := ViewRows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (none T, err error) {
		m, err := ViewMeta(v, id)
		if err != nil || m == nil {
			return none, err
		}
		return fn(v, m.UID)
	})
	return found, q.StoreError(err)
}

// ViewMeta reads a partition's meta row; nil when there is none.
func ViewMeta(v rows.View, id routing.Partition) (*rows.Meta, error) {
	row, ok, err := v.Get(rows.SpaceMeta, []byte(id.Key()))
	if err != nil || !ok {
		return nil, err
	}
	m := &rows.Meta{}
	return m, m.Decode(row)
}

// KeptParents implements frontend.Backend.
func (q *Queues) KeptParents(ctx context.Context, t *v1.Task) ([]*v1.TaskRef, error) {
	id, err := ParseUUID(t.GetId())
	if err != nil {
		return nil, err
	}
	x, err := q.currentExtent(ctx, t.Namespace, t.Queue)
	if err != nil {
		return nil, err
	}
	for i := range x.GetRead() {
		at := routing.Root(t.Namespace, t.Queue).Sibling((likelyHome(id, t.Key, x.PartitionCounts) + i) % x.GetRead())
		f, err := ViewStored(ctx, q, at, func(v *storage.View, uid uint64) (f rows.Found, err error) {
			if f, _, err = rows.FindTask(v, uid, id); err == nil {
				err = f.ReadKeptBody(v, uid)
			}
			return f, err
		})
		if err != nil || f.Kept.Whole() && f.AddedAt == t.GetAddedAt().AsTime().UnixNano() {
			return convert.ParentsProto(&f.Body), err
		}
	}
	return nil, TaskNotFound(t.Queue, t.Id)
}

// A partition that the queue has given up leaves the ids of the tasks that ended there, for as long as ids are remembered
// elsewhere.

// leftBehind finds the newest task that ended in a partition that the queue has given up.
// The caller has searched the partitions below from.
func (q *Queues) leftBehind(ctx context.Context, namespace, queue string, task routing.TaskID, from int32) (f rows.Found, ok bool, err error) {
	if q.router == nil {
		return f, false, nil
	}
	row, err := q.GetRow(ctx, namespace, queue)
	// The queue may have given up or taken back partitions since the caller's search began.
	read := CountsOf(row).GetRead()
	for n := min(from, read); n < max(row.GetLeftPartitions(), read) && err == nil; n++ {
		here, ended, failed := q.endedIn(ctx, routing.Root(namespace, queue).Sibling(n), task)
		if err = failed; ended && (!ok || here.AddedAt > f.AddedAt) {
			f, ok = here, true
		}
	}
	return f, ok, err
}

// endedIn finds a task that ended in a partition, without its owner.
func (q *Queues) endedIn(ctx context.Context, id routing.Partition, task routing.TaskID) (rows.Found, bool, error) {
	f, err := ViewRows(ctx, q.router, q.BucketOf(id), router.CallMR, func(v *storage.View) (f rows.Found, err error) {
		m, err := ViewMeta(v, id)
		if err == nil && m != nil {
			f, _, err = rows.FindOutcome(v, m.UID, task)
		}
		return f, err
	})
	return f, f.Gone, q.StoreError(err)
}

// whyOver explains a lease of a partition that the queue has given up.
func (q *Queues) whyOver(ctx context.Context, id routing.Partition, token []byte) error {
	t, ok := routing.ParseToken(token)
	if !ok || q.router == nil {
		return ErrInvalidToken
	}
	f, ok, err := q.endedIn(ctx, id, t.ID)
	switch {
	case err != nil:
		return err
	case !ok || f.Seq != t.Seq:
		return ErrInvalidToken
	}
	return GoneError(t.ID.String(), &f)
}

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
		last.EndedAt, last.Outcome, last.Error, last.ErrorType = Timestamp(k.CompletedAt), v1.Attempt_OUTCOME_COMPLETED, "", ""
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
		WorkerIdentity: a.Worker, Error: validText(a.Error), Outcome: outcome, WorkerVersion: a.Extensions.WorkerVersion(), ErrorType: a.ErrorType()}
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

// validText removes what is left of a character that was cut. A response with invalid UTF-8 could not be sent.
func validText(s string) string { return strings.ToValidUTF8(s, "") }
