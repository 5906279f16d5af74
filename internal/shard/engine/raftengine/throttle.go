package raftengine

import (
	"sync/atomic"
	"time"
)

// Deleting rows takes space before it frees any: for the log, and for tombstones until compactions have caught up. At full speed, a purge of
// small tasks would leave them no room. So the less space there is below the watermark, the more slowly a master writes. It never stops,
// since only writes can free space.

const (
	// reclaimTime is about how long deleted rows take to leave the disk.
	reclaimTime = 10 * time.Second
	// minWriteRate is in bytes a second.
	minWriteRate = 32 << 10
	// Shorter pauses are added up, and longer ones are cut.
	minWritePause = 20 * time.Millisecond
	maxWritePause = 2 * time.Second
)

// writeRate returns how many bytes a second a master may log on a full disk that has some left.
func (l roomLimits) writeRate(left uint64) int64 {
	spare := left - min(left, l.reserve+l.compact)
	return max(int64(float64(spare)/reclaimTime.Seconds()), minWriteRate)
}

// throttle spaces out proposals. The lock of the queue guards all but rate.
type throttle struct {
	rate   atomic.Int64 // bytes a second, or 0 for no limit
	owed   time.Duration
	paused bool
}

// charge counts a proposal, and returns the pause that has to follow it.
func (t *throttle) charge(bytes int) time.Duration {
	rate := t.rate.Load()
	if rate == 0 {
		return 0
	}
	t.owed += time.Duration(bytes) * time.Second / time.Duration(rate)
	if t.owed < minWritePause {
		return 0
	}
	pause := min(t.owed, maxWritePause)
	t.owed = 0
	return pause
}

// throttled reports whether a proposal has to wait. Otherwise it counts as sent. Those without data only let the log be truncated.
func (q *queue) throttled(p *proposal) bool {
	if q.throttle.paused {
		return len(p.args) > 0
	}
	if pause := q.throttle.charge(len(p.args)); pause > 0 {
		q.throttle.paused = true
		time.AfterFunc(pause, q.endThrottle)
	}
	return false
}

func (q *queue) endThrottle() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.throttle.paused = false
	q.pump()
}

// setWriteRate follows the free space, from when the disks are full until there is plenty again.
func (e *Engine) setWriteRate() {
	var rate int64
	if e.NoRoom() || (e.queue.throttle.rate.Load() > 0 && e.room.now() != roomAmple) {
		limits, _ := e.room.measure()
		rate = limits.writeRate(e.room.left.Load())
	}
	e.queue.throttle.rate.Store(rate)
}
