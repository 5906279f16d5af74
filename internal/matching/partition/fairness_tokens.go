package partition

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
	ahead  int64                     // Partition.ahead
}

// tokens returns how much of a token a key with the given rate has at a time of the monotonic clock, at most 1.
func (u *usedUpKeys) tokens(key string, rate float64, at int64) float64 {
	t, ok := u.stored[key]
	if !ok {
		return 1
	}
	return min(t.Tokens+rate*float64(at+u.ahead-t.At)/1e9, 1)
}

// storeUsedUp adds a row to the batch of a lease if that took the last token of a key with a limit.
func (c *Partition) storeUsedUp(b *Batch, k *keyQueue) {
	if k.bucket.loan == nil && k.bucket.level(c.now) < almost {
		c.storeTokens(b, k.key, k.weight, k.bucket)
	}
}

// storeTokens adds a row to a batch that says what the next owner may assume of a key.
func (c *Partition) storeTokens(b *Batch, key string, weight float64, bucket *tokenBucket) {
	u := &c.ready.usedUp
	if _, known := u.stored[key]; !known && len(u.stored) >= c.limits.FairnessKeys {
		return
	}
	if u.stored == nil {
		u.stored = map[string]rows.KeyTokens{}
	}
	t := rows.KeyTokens{Tokens: min(bucket.level(c.now), 1), At: c.time(), Weight: weight}
	if bucket.lender != nil {
		_, settled := bucket.lender.Tokens(c.now)
		t.At += settled - c.now
	}
	u.stored[key] = t
	b.PutKeyTokens(c.m.UID, key, t)
}

// sweepUsedUp deletes the rows of keys that have a token again, or no limit any more.
func (c *Partition) sweepUsedUp() {
	// A root has buckets of keys that it has no tasks of, and only new tasks would prune them otherwise.
	if len(c.ready.buckets) > c.ready.keys {
		c.ready.prune()
	}
	u := &c.ready.usedUp
	// The order of a map is random, and runs of a partition must be repeatable.
	for _, key := range slices.Sorted(maps.Keys(u.stored)) {
		if rate, limited := c.ready.rates.ofKey(key, u.stored[key].Weight); !limited || u.tokens(key, rate, c.now) >= almost {
			c.open().DeleteKeyTokens(c.m.UID, key)
			delete(u.stored, key)
		}
	}
}
