package partition

import (
	"math"
	"math/bits"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The search for the oldest task visits all fairness keys of a priority. For every headKeys of them, its result is used
// for another headRest, so that its share of the time stays small.
const (
	headKeys = 16
	headRest = int64(2 * time.Millisecond)
)

// head is the oldest of the most urgent ready tasks. The zero value stands for none.
//
// Partitions are compared by their heads. The task that goes next would not do, because fairness puts young tasks of small
// keys between the old ones of a key that is behind.
type head struct {
	priority uint8
	readyAt  int64
}

func (q *readyQueue) head() head {
	if q.busy == 0 {
		return head{}
	}
	h := &q.lastHead
	if priority := uint8(bits.TrailingZeros8(q.busy)); priority != h.priority || q.now >= q.headUntil {
		// Keys that wait for their rate limits are not in the heap. More polls would not help them.
		keys := q.lanes[priority].heap
		*h, q.headUntil = head{priority, math.MaxInt64}, q.now+int64(len(keys)/headKeys)*headRest
		for _, k := range keys {
			h.readyAt = min(h.readyAt, k.peek().readyAt)
		}
	}
	return *h
}

// headFor is the head as a poll sees it. Tasks that its worker refuses must not attract more of that worker's polls.
func (c *Partition) headFor(p *Poll) head {
	if p.filter == nil {
		return c.ready.head()
	}
	if t := c.ready.nextFor(p); t != nil {
		return head{t.queue.priority, t.readyAt}
	}
	return head{}
}

// forPolls describes the head to those who choose where polls go.
func (h head) forPolls(wall int64) routing.Head {
	if h.priority == 0 {
		return routing.Head{}
	}
	return routing.Head{Waited: time.Duration(wall - h.readyAt), Priority: int32(h.priority)}
}
