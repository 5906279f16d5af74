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

// Behind returns the partition whose tasks have waited longest, if that is clearly longer than in another one. Priority
// comes before age: only the most urgent tasks are compared. heads must not be empty.
func Behind(heads []Head) (partition int32, ok bool) {
	for p, h := range heads {
		if o := heads[partition]; h.Priority == o.Priority && h.Waited > o.Waited || h.Priority != 0 && (o.Priority == 0 || h.Priority < o.Priority) {
			partition = int32(p)
		}
	}
	oldest := heads[partition]
	least := oldest.Waited
	for _, h := range heads {
		if least = min(least, h.Waited); h.Priority != oldest.Priority {
			least = 0 // It has none of these tasks left.
		}
	}
	return partition, oldest.Waited > least+least/10+behindBy
}
