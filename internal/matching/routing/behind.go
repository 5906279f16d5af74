package routing

import "time"

// Head describes the oldest of the most urgent tasks that are ready in a partition. The zero value stands for none.
type Head struct {
	Waited   time.Duration // since it became ready
	Priority int32
}

// behindBy is a difference in age that is not worth evening out.
const behindBy = 5 * time.Second

// Old reports whether the partition can be behind others at all.
func (h Head) Old() bool { return h.Waited > behindBy }

// Behind returns a partition whose tasks have waited about the longest, if that is clearly longer than in another one.
// Priority comes before age: only the most urgent tasks are compared. heads must not be empty.
//
// Of several such partitions it returns the next one after last. Otherwise the one that was polled last would always
// seem the oldest, and chance would decide which of them gets all the help.
func Behind(heads []Head, last int32) (partition int32, ok bool) {
	var oldest Head
	for _, h := range heads {
		if h.Priority == oldest.Priority && h.Waited > oldest.Waited || h.Priority != 0 && (oldest.Priority == 0 || h.Priority < oldest.Priority) {
			oldest = h
		}
	}
	least := oldest.Waited
	for _, h := range heads {
		if least = min(least, h.Waited); h.Priority != oldest.Priority {
			least = 0 // It has none of these tasks left.
		}
	}
	longer := func(a, b time.Duration) bool { return a > b+b/10+behindBy }
	if !longer(oldest.Waited, least) {
		return last, false
	}
	// The search ends at the oldest, if not before.
	for p := last; ; {
		p = (p + 1) % int32(len(heads))
		if h := heads[p]; h.Priority == oldest.Priority && longer(h.Waited, least) && !longer(oldest.Waited, h.Waited) {
			return p, true
		}
	}
}
