package ready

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

// Head is the oldest of the most urgent ready tasks. The zero value stands for none.
//
// Partitions are compared by their heads. The task that goes next would not do, because fairness puts young tasks of small
// keys between the old ones of a key that is behind.
type Head struct {
	Priority uint8
	ReadyAt  int64
}

// Head returns the head of the tasks that do not wait for the limits of their keys.
func (q *Queue) Head() Head {
	if q.busy == 0 {
		return Head{}
	}
	h := &q.lastHead
	if priority := uint8(bits.TrailingZeros8(q.busy)); priority != h.Priority || q.now >= q.headUntil {
		// Keys that wait for their rate limits are not in the heap. More polls would not help them.
		keys := q.lanes[priority].heap
		*h, q.headUntil = Head{priority, math.MaxInt64}, q.now+int64(len(keys)/headKeys)*headRest
		for _, k := range keys {
			h.ReadyAt = min(h.ReadyAt, k.peek().ReadyAt)
		}
	}
	return *h
}

// HeadFor is the head as a poll sees it. Tasks that its worker refuses must not attract more of that worker's polls.
func (q *Queue) HeadFor(p *Selection) Head {
	if p.filter == nil {
		return q.Head()
	}
	if t := q.NextFor(p); t != nil {
		return Head{t.queue.priority, t.ReadyAt}
	}
	return Head{}
}

// ForPolls describes the head to those who choose where polls go.
func (h Head) ForPolls(wall int64) routing.Head {
	if h.Priority == 0 {
		return routing.Head{}
	}
	return routing.Head{Waited: time.Duration(wall - h.ReadyAt), Priority: int32(h.Priority)}
}
