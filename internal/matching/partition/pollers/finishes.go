package pollers

import "time"

// finishBucket is the length of the two buckets in which a worker's finished attempts are counted.
const finishBucket = int64(20 * time.Second)

// finishes counts the attempts that a worker has ended.
type finishes struct {
	since         int64 // when the counting began
	bucket        int64 // the time of current, divided by finishBucket
	last, current int32
}

func (f *finishes) turn(now int64) {
	switch bucket := now / finishBucket; bucket {
	case f.bucket:
	case f.bucket + 1:
		f.bucket, f.last, f.current = bucket, f.current, 0
	default:
		f.bucket, f.last, f.current = bucket, 0, 0
	}
}

func (f *finishes) rate(now int64) float64 {
	f.turn(now)
	window := max(min(finishBucket+now%finishBucket, now-f.since), int64(time.Second))
	return float64(f.last+f.current) / time.Duration(window).Seconds()
}

// Finished records that a worker has completed or failed an attempt.
func (h *History) Finished(identity string, now int64, failed bool) {
	if r := h.by[identity]; r != nil {
		r.finishes.turn(now)
		r.finishes.current++
		if failed {
			r.failures.turn(now)
			r.failures.current++
		}
		r.FinishedAt = now
	}
}

// Rates returns how many attempts a worker completes or fails in a second, and how many of them it fails.
func (h *History) Rates(identity string, now int64) (finished, failed float64) {
	r := h.by[identity]
	if r == nil {
		return 0, 0
	}
	return r.finishes.rate(now), r.failures.rate(now)
}
