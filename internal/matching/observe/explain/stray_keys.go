package explain

import (
	"context"
	"maps"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

const (
	// A count of stray keys reads at most scannedKeys.
	scannedKeys = 250_000
	// Autoscalers ask every few seconds, so a count that has read more than cheapKeys is reused for strayCountLife.
	cheapKeys      = 1000
	strayCountLife = int64(time.Minute)
	// cachedStrayCounts limits the counts that are kept.
	cachedStrayCounts = 1000
)

// addStrayKeys reports the keys that a change of the partition count has left in their old partitions.
func (x *Explainer) addStrayKeys(ctx context.Context, row *v1.StoredQueue, e *lag.Explanation) {
	p := row.GetKeyPlacement()
	if p == nil || p.GetSettled() != nil {
		return
	}
	id := placementID{routing.Root(row.GetNamespace(), row.GetName()), p.GetVersion()}
	count, ok := x.strays.get(id, x.queues.Now())
	if !ok {
		count = x.countStrayKeys(ctx, row)
		if count.read > cheapKeys && ctx.Err() == nil {
			x.strays.put(id, count)
		}
	}
	if count.keys > 0 {
		e.Findings = append(e.Findings, finding.Finding{Cause: finding.KeysNotMoved, Keys: int64(count.keys), AtLeast: count.partial})
	}
}

// countStrayKeys reads the store, and so loads no partition. After an error, the count is partial.
func (x *Explainer) countStrayKeys(ctx context.Context, row *v1.StoredQueue) strayCount {
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	count := strayCount{at: x.queues.Now()}
	placement := queuerow.KeyPlacementOf(row, count.at)
	root := routing.Root(row.GetNamespace(), row.GetName())
	partitions := queuerow.CountsOf(row).GetRead()
	for i := range partitions {
		// Partitions that are being removed have nothing but strays, so they come first, and then the oldest.
		id := root.Sibling((placement.Partitions + i) % partitions)
		strays, read, partial, err := x.queues.CountStrays(ctx, id, placement, scannedKeys-count.read)
		count.keys += strays
		count.read += max(read, 1)
		count.partial = count.partial || partial
		if err != nil || count.read >= scannedKeys {
			count.partial = true
			break
		}
	}
	return count
}

type placementID struct {
	root    routing.Partition
	version int64
}

type strayCount struct {
	keys, read int
	partial    bool
	at         int64 // in unix nanoseconds
}

func (c strayCount) fresh(now int64) bool { return max(now-c.at, c.at-now) < strayCountLife }

// strayCache has recent counts. The zero value is ready for use.
type strayCache struct {
	mu     sync.Mutex
	counts map[placementID]strayCount
}

func (c *strayCache) get(id placementID, now int64) (strayCount, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, ok := c.counts[id]
	return count, ok && count.fresh(now)
}

func (c *strayCache) put(id placementID, count strayCount) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = map[placementID]strayCount{}
	}
	maps.DeleteFunc(c.counts, func(_ placementID, old strayCount) bool { return !old.fresh(count.at) })
	if len(c.counts) < cachedStrayCounts {
		c.counts[id] = count
	}
}
