package polling

import "time"

const (
	rampDoubles = 500 * time.Millisecond
	rampForgets = 10 * time.Second
)

// Ramp decides how many suspects of a crash may run at once: one at first, one more for each that ends, and twice as many for
// each half second without a crash.
type Ramp struct {
	running, allowed int
	doubled, left    time.Time
}

// Enter reports whether a further one may start, and counts it if so.
func (r *Ramp) Enter(now time.Time) bool {
	if r.running == 0 && now.Sub(r.left) > rampForgets {
		r.allowed = 1
		r.doubled = now
	}
	if r.running >= r.allowed {
		if now.Sub(r.doubled) < rampDoubles {
			return false
		}
		r.allowed = 2 * r.allowed
		r.doubled = now
	}
	r.running++
	return true
}

// Leave counts the end of one.
func (r *Ramp) Leave(now time.Time) {
	r.running--
	r.allowed++
	r.left = now
}
