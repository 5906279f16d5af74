package fanout

import (
	"context"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/keyhome"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Inspector gives diagnosis the read access that the calls of the API do not offer.
type Inspector struct{ *Queues }

// Inspector returns the inspector of q.
func (q *Queues) Inspector() Inspector { return Inspector{q} }

// Now returns the wall clock in unix nanoseconds.
func (q Inspector) Now() int64 { return q.now() }

// DiskFull reports whether the disks of a partition's replica set are full.
func (q Inspector) DiskFull(id routing.Partition) bool { return q.router.NoRoom(q.BucketOf(id)) }

// Each calls fn for 0 to n-1, a limited number at a time, and stops at the first error.
func (q Inspector) Each(ctx context.Context, n int32, fn func(ctx context.Context, i int32) error) error {
	return q.each(ctx, n, fn)
}

// CallOwner calls fn with the owner of a partition, and again with its successor if the partition moves.
func (q Inspector) CallOwner(ctx context.Context, id routing.Partition, fn func(v1.MatchingServiceServer) error) error {
	return q.callOwner(ctx, id, fn)
}

// Find calls fn for the partitions that may have a task, until one does not answer TASK_NOT_FOUND.
func (q Inspector) Find(ctx context.Context, namespace, queue, task, key string, fn func(v1.MatchingServiceServer, *v1.PartitionHeader) error) error {
	return q.find(ctx, namespace, queue, task, key, func(peer v1.MatchingServiceServer, h *v1.PartitionHeader) (outcome, error) {
		return outcome{}, fn(peer, h)
	})
}

// RunningOperations reads the running operations of a queue from the store.
func (q Inspector) RunningOperations(ctx context.Context, namespace, queue string) ([]*v1.Operation, error) {
	return q.readOperations(ctx, routing.Root(namespace, queue), true)
}

// RestAfterScan returns how long to wait after a call of ScanPartition, so that searches leave room for other work.
func (q Inspector) RestAfterScan(began time.Time) time.Duration {
	return q.searches.rest(began, time.Now())
}

// QueueNames returns the first names that begin with prefix and that keep accepts.
func (q Inspector) QueueNames(ctx context.Context, namespace, prefix string, limit int, keep func(name string) bool) ([]string, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	from := queueKey(namespace, prefix)
	names, err := views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) (names []string, err error) {
		err = v.Scan(rows.SpaceQueues, from, append(slices.Clone(from), 0xff), false, func(key, _ []byte) bool {
			if name := string(key[len(namespace)+1:]); keep(name) {
				names = append(names, name)
			}
			return len(names) < limit
		})
		return names, err
	})
	return names, q.StoreError(err)
}

// CountStrays reads up to limit keys of a partition, and counts those whose home is another. The numbers also hold after an error.
func (q Inspector) CountStrays(ctx context.Context, id routing.Partition, p keyhome.Placement, limit int) (strays, read int, partial bool, err error) {
	partial, err = views.Stored(ctx, q.Queues, id, func(v *storage.View, uid uint64) (bool, error) {
		// A view can run more than once.
		strays = 0
		read = 0
		seen := map[string]bool{}
		whole, err := rows.BoundKeys(v, uid, func(key string) bool {
			if seen[key] {
				return true
			}
			seen[key] = true
			if p.Home(key) != id.Number {
				strays++
			}
			read++
			return read < limit
		})
		return !whole, err
	})
	return strays, read, partial, err
}

// Attempts reads the recorded attempts of a task.
func (q Inspector) Attempts(ctx context.Context, id routing.Partition, task *rows.StoredTask) ([]rows.Attempt, error) {
	return views.Stored(ctx, q.Queues, id, func(v *storage.View, uid uint64) ([]rows.Attempt, error) { return rows.Attempts(v, uid, task) })
}

// LastAttempts reads the last recorded attempt of each task in brief, which is zero if there is none. It returns nothing
// if the partition has no rows.
func (q Inspector) LastAttempts(ctx context.Context, id routing.Partition, tasks []rows.Found) ([]rows.Attempt, error) {
	return views.Stored(ctx, q.Queues, id, func(stored *storage.View, uid uint64) (all []rows.Attempt, err error) {
		v := rows.ReadAhead(stored, len(tasks), func(v rows.View, i int) { _, _, _ = rows.LastAttempt(v, uid, &tasks[i].StoredTask) })
		all = make([]rows.Attempt, len(tasks))
		for i := 0; i < len(tasks) && err == nil; i++ {
			all[i], _, err = rows.LastAttempt(v, uid, &tasks[i].StoredTask)
			all[i] = all[i].Brief()
		}
		return all, err
	})
}
