package routing

import "time"

// Head describes the last task that a poll got from a partition. The zero value stands for none.
type Head struct {
	Waited   time.Duration // since it became ready
	Priority int32
}

// behindBy is a difference in age that is not worth evening out.
const behindBy = 5 * time.Second

// Old reports whether the partition can be behind others at all.
func (h Head) Old() bool { return h.Waited > behindBy }

// Behind returns the partition whose tasks have waited longest, if that is clearly longer than in another one. Priority
// comes before age: it returns none while another partition hands out more urgent tasks. heads must not be empty.
func Behind(heads []Head) (partition int32, ok bool) {
	least := heads[0].Waited
	for p, h := range heads {
		if least = min(least, h.Waited); h.Waited > heads[partition].Waited {
			partition = int32(p)
		}
	}
	oldest := heads[partition]
	for _, h := range heads {
		if h.Priority != 0 && h.Priority < oldest.Priority {
			return 0, false
		}
	}
	return partition, oldest.Waited > least+least/4+behindBy
}
