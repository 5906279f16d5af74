package lengthrules

// Withheld returns how much of a queue's free room a partition leaves to the others until it counts again. If all
// partitions fill up at once, they exceed the room by less than one task each.
func Withheld(room int64, partitions int32) int64 {
	if room <= 0 {
		return 0
	}
	return room - 1 - (room-1)/int64(max(partitions, 1))
}

// Stock is a snapshot of one partition's tasks.
type Stock struct {
	Tasks  int64
	Oldest []int64 // the times of the first few, in order of removal
}

// Cut tells a partition to remove its oldest tasks. It is idempotent.
type Cut struct {
	Keep  int64 // this many stay
	Until int64 // and so do those with a later time
}

// Cuts returns, by partition, how to remove the oldest tasks above a limit, as far as the stocks show them. Partitions
// that decide at the same time choose the same tasks, so they need no coordinator.
func Cuts(stocks []Stock, limit int64) map[int32]Cut {
	excess := -limit
	for _, s := range stocks {
		excess += s.Tasks
	}
	cuts, taken := map[int32]Cut{}, make([]int, len(stocks))
	for ; excess > 0; excess-- {
		first := -1
		for n, s := range stocks {
			if taken[n] < len(s.Oldest) {
				if first < 0 || s.Oldest[taken[n]] < stocks[first].Oldest[taken[first]] {
					first = n
				}
			} else if int64(taken[n]) < s.Tasks {
				return cuts // The oldest task may be one that was not listed.
			}
		}
		s := stocks[first]
		taken[first]++
		cuts[int32(first)] = Cut{Keep: s.Tasks - int64(taken[first]), Until: max(cuts[int32(first)].Until, s.Oldest[taken[first]-1])}
	}
	return cuts
}
