package ready

import (
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// usedUpKeys makes the limits of fairness keys hold from one owner to the next. A new owner assumes that each key has one
// token. So a lease that leaves its key with less stores that in the same write, and the row stays until the key has a
// token again. While a root has lent tokens, the time in the row is when the loans lapse.
type usedUpKeys struct {
	stored map[string]rows.KeyTokens // at most Limits.FairnessKeys
	ahead  int64                     // how far the partition's own time is ahead of the monotonic clock
}

// time returns the partition's own time.
func (q *Queue) time() int64 { return q.now + q.usedUp.ahead }

// tokens returns how much of a token a key with the given rate has at a time of the monotonic clock, at most 1.
func (u *usedUpKeys) tokens(key string, rate float64, at int64) float64 {
	t, ok := u.stored[key]
	if !ok {
		return 1
	}
	return min(t.Tokens+rate*float64(at+u.ahead-t.At)/1e9, 1)
}

// StoreUsedUp adds a row to the batch of a lease if that took the last token of a key with a limit.
func (q *Queue) StoreUsedUp(b *rows.Batch, t *Task) {
	if k := t.queue; k.bucket != nil && k.bucket.loan == nil && k.bucket.level(q.now) < almost {
		q.storeTokens(b, k.key, k.weight, k.bucket)
	}
}

// storeTokens adds a row to a batch that says what the next owner may assume of a key.
func (q *Queue) storeTokens(b *rows.Batch, key string, weight float64, bucket *tokenBucket) {
	u := &q.usedUp
	if _, known := u.stored[key]; !known && len(u.stored) >= q.limits.FairnessKeys {
		return
	}
	if u.stored == nil {
		u.stored = map[string]rows.KeyTokens{}
	}
	t := rows.KeyTokens{Tokens: min(bucket.level(q.now), 1), At: q.time(), Weight: weight}
	if bucket.lender != nil {
		_, settled := bucket.lender.Tokens(q.now)
		t.At += settled - q.now
	}
	u.stored[key] = t
	b.PutKeyTokens(q.meta.UID, key, t)
}

// SweepUsedUp deletes the rows of keys that have a token again, or no limit any more.
func (q *Queue) SweepUsedUp(open func() *rows.Batch) {
	// A root has buckets of keys that it has no tasks of, and only new tasks would prune them otherwise.
	if len(q.buckets) > q.keys {
		q.prune()
	}
	u := &q.usedUp
	// The order of a map is random, and runs of a partition must be repeatable.
	for _, key := range slices.Sorted(maps.Keys(u.stored)) {
		if rate, limited := q.rates.ofKey(key, u.stored[key].Weight); !limited || u.tokens(key, rate, q.now) >= almost {
			open().DeleteKeyTokens(q.meta.UID, key)
			delete(u.stored, key)
		}
	}
}
