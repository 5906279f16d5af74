package partition

import (
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// usedUpKeys makes the limits of fairness keys hold from one owner to the next. A new owner assumes that each key has one
// token. So a lease that leaves its key with less stores that in the same write, and the row stays until the key has a
// token again.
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
	if k.bucket.tokens >= almost {
		return
	}
	u := &c.ready.usedUp
	if _, known := u.stored[k.key]; !known && len(u.stored) >= c.limits.FairnessKeys {
		return
	}
	if u.stored == nil {
		u.stored = map[string]rows.KeyTokens{}
	}
	t := rows.KeyTokens{Tokens: k.bucket.tokens, At: c.time(), Weight: k.weight}
	u.stored[k.key] = t
	b.PutKeyTokens(c.m.UID, k.key, t)
}

// sweepUsedUp deletes the rows of keys that have a token again, or no limit any more.
func (c *Partition) sweepUsedUp() {
	u := &c.ready.usedUp
	// The order of a map is random, and runs of a partition must be repeatable.
	for _, key := range slices.Sorted(maps.Keys(u.stored)) {
		if rate, limited := c.ready.rates.ofKey(key, u.stored[key].Weight); !limited || u.tokens(key, rate, c.now) >= almost {
			c.open().DeleteKeyTokens(c.m.UID, key)
			delete(u.stored, key)
		}
	}
}
