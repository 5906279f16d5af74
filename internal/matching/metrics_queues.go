package matching

import (
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/depth"
)

// keepSeries is how long the metrics of a queue stay after its last partition has left this node, in nanoseconds. It is
// longer than the usual time between two scrapes, so that the last events are seen.
const keepSeries = int64(10 * time.Minute)

type queueName struct{ namespace, queue string }

// otherQueues stands for all queues that are not shown by name.
var otherQueues = queueName{depth.OtherQueues, depth.OtherQueues}

// queueSeries decides which queues have metrics of their own on this node. Without a limit, a program that makes a queue
// for each of its customers would fill the memory of the node, and of whoever collects the metrics.
type queueSeries struct {
	limit  int
	remove func(queueName) // deletes the metrics of a queue

	mu   sync.Mutex
	by   map[queueName]*shownQueue
	idle int // queues in by without partitions
}

type shownQueue struct {
	partitions int   // in memory
	left       int64 // when the last one left it; monotonic clock
}

// enter counts a partition that is now in memory. It returns the name under which it is shown until it leaves.
func (s *queueSeries) enter(q queueName) queueName {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.by[q]
	switch {
	case e != nil && e.partitions == 0:
		s.idle--
	case e == nil:
		if len(s.by) >= s.limit && !s.makeRoom() {
			return otherQueues
		}
		e = &shownQueue{}
		s.by[q] = e
	}
	e.partitions++
	return q
}

// leave takes back what enter has counted. shown is its result.
func (s *queueSeries) leave(shown queueName, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.by[shown]; e != nil { // otherwise it is otherQueues
		if e.partitions--; e.partitions == 0 {
			e.left = now
			s.idle++
		}
	}
}

// name returns the name under which something is shown that is not counted by enter.
func (s *queueSeries) name(q queueName) queueName {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.by[q] == nil {
		return otherQueues
	}
	return q
}

// makeRoom gives up a queue without partitions. The caller holds the lock.
func (s *queueSeries) makeRoom() bool {
	if s.idle == 0 {
		return false
	}
	for q, e := range s.by {
		if e.partitions == 0 {
			s.drop(q)
			return true
		}
	}
	panic("matching: the count of idle queues is inconsistent")
}

func (s *queueSeries) drop(q queueName) {
	delete(s.by, q)
	s.idle--
	s.remove(q)
}

// deleted gives up a queue that was deleted.
func (s *queueSeries) deleted(q queueName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.by[q]; e != nil && e.partitions == 0 {
		s.drop(q)
	}
}

// sweep gives up queues that this node has had no partition of for some time: they are idle, belong to other nodes, or
// were deleted there.
func (s *queueSeries) sweep(now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q, e := range s.by {
		if e.partitions == 0 && now-e.left > keepSeries {
			s.drop(q)
		}
	}
}
