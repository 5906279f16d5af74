package ready

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Fairness is the part of a queue's configuration that concerns fairness keys and rate limits. Limits are in tasks per
// second over all partitions; nil means none, and 0 stops the queue or key. The partition only reads it.
type Fairness struct {
	Limit    *float64              // of the queue
	KeyLimit *float64              // of each key, times its weight
	Keys     map[string]KeySetting // overrides for single keys; "" stands for tasks without one
}

// KeySetting overrides what otherwise applies to a fairness key.
type KeySetting struct {
	Weight float64  // 0: as its tasks say
	Limit  *float64 // as it is, not multiplied by the weight; nil: KeyLimit applies
}

// rates are the limits of a partition. partition/queue_rate.go has that of the whole queue.
type rates struct {
	Fairness
	share   float64 // the partition's even part of the limits of keys, above 0 and up to 1
	whole   bool    // it is not confined to that part; see fairness_loans.go
	version uint64  // counts changes; see keyQueue.rated
}

// limitKeys reports whether some keys may have limits.
func (r *rates) limitKeys() bool { return r.KeyLimit != nil || len(r.Keys) > 0 }

// weight returns the weight of a task with the given key, whose body says w.
func (r *rates) weight(key string, w float32) float64 {
	// Converting the key costs an allocation, which only queues with overrides have to pay.
	if len(r.Keys) > 0 {
		return r.weightOf([]byte(key), w)
	}
	return max(float64(w), rows.MinWeight)
}

// weightOf is like weight for a key that may alias a body.
func (r *rates) weightOf(key []byte, w float32) float64 {
	if len(r.Keys) > 0 {
		if s := r.Keys[string(key)]; s.Weight > 0 {
			return s.Weight
		}
	}
	return max(float64(w), rows.MinWeight)
}

// part returns how much of the limit of a key the partition can use.
func (r *rates) part() float64 {
	if r.whole {
		return 1
	}
	return r.share
}

// ofKey returns the partition's part of the limit of a key. ok is false if there is no limit.
func (r *rates) ofKey(key string, weight float64) (float64, bool) {
	if len(r.Keys) > 0 {
		if s := r.Keys[key]; s.Limit != nil {
			return *s.Limit * r.part(), true
		}
	}
	if r.KeyLimit != nil {
		return *r.KeyLimit * weight * r.part(), true
	}
	return 0, false
}

// bucketOf returns the token bucket of a key, or nil if it has no limit.
func (q *Queue) bucketOf(k *keyQueue) *tokenBucket {
	// This is asked for each task, so the answer is kept until the rates or the key's weight change.
	if k.rated == q.rates.version {
		return k.bucket
	}
	k.rated = q.rates.version
	rate, limited := q.rates.ofKey(k.key, k.weight)
	if !limited {
		k.bucket = nil
		return nil
	}
	k.bucket = q.bucketAt(k.key, rate)
	return k.bucket
}

// bucketAt returns the token bucket of a key with the given limit.
func (q *Queue) bucketAt(key string, rate float64) *tokenBucket {
	b := q.buckets[key]
	if b == nil {
		if q.buckets == nil {
			q.buckets = map[string]*tokenBucket{}
		}
		// The key had no limit until now, or has not used it for so long that its full bucket was dropped. So it gets
		// what it had when the partition was loaded, and what has flowed in since.
		b = newTokenBucket(rate, q.usedUp.tokens(key, rate, q.since), q.since, q.now)
		if q.borrower != nil {
			b.loan = &loan{key: key}
		}
		q.buckets[key] = b
	}
	b.setRate(rate, q.now)
	return b
}

// SetRates applies the configuration of fairness keys and the partition's share of their limits.
func (q *Queue) SetRates(f Fairness, share float64) {
	q.rates.Fairness, q.rates.share = f, share
	q.rates.version++
	// When these keys get a token was computed from the old limits. Next sets them aside again if they still have to
	// wait.
	for len(q.blocked) > 0 {
		q.unblock(q.blocked[0])
	}
	if !q.rates.limitKeys() {
		q.buckets = nil
	}
	// How many tasks of a key are kept in memory depends on its limit.
	for k := range q.gaps {
		q.updateRefill(k)
	}
}

// Share returns the share that SetRates was given last.
func (q *Queue) Share() float64 { return q.rates.share }

// KeysAreLimited reports whether a key in memory has a limit.
func (q *Queue) KeysAreLimited() bool { return len(q.buckets) > 0 }

// KeysWait reports whether some keys are set aside until they have a token.
func (q *Queue) KeysWait() bool { return len(q.blocked) > 0 }

// KeyTokens returns the tokens of up to n keys that are set aside, or nil. The others have a token, or no poll has asked for one.
func (q *Queue) KeyTokens(n int) (tokens map[string]float64) {
	for _, k := range q.blocked[:min(len(q.blocked), n)] {
		if k.bucket == nil {
			continue
		}
		if tokens == nil {
			tokens = map[string]float64{}
		}
		tokens[k.key] = k.bucket.level(q.now)
	}
	return tokens
}

// gapRoom is the maximum number of tasks in memory of a key that has left some to the store.
const gapRoom = 1024

// room returns how many fresh tasks of a key are kept in memory. A key with a limit gets about what it can use within
// two seconds. Otherwise its backlog could fill the window with tasks that may not be handed out, and keep out those
// that may.
func (q *Queue) room(k *keyQueue) int {
	b := q.bucketOf(k)
	switch {
	case b != nil:
		return roomAt(b.rate)
	case q.byCost && q.keys > 1:
		return flowRoom
	}
	return math.MaxInt
}

// roomAt is room for a key with the given limit.
func roomAt(rate float64) int { return max(4, int(min(2*rate, gapRoom))) }
