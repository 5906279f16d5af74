package matching

import (
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
)

// The most frequent requests are used again as a whole. They have fields for every feature, which plain tasks should
// not have to allocate. Polls are not, because a partition may still refer to one that it has answered.
var (
	adds        = sync.Pool{New: func() any { return new(partition.Add) }}
	completions = sync.Pool{New: func() any { return new(partition.Settle) }}
)

// reuseAdd keeps an add that has been answered for another call.
func reuseAdd(a *partition.Add) {
	runner.Recycle(a)
	for i := range a.Items {
		// Work for tasks with ties can outlast the answer.
		if it := &a.Items[i]; it.Constraints != nil || it.Dependencies != nil {
			return
		}
	}
	clear(a.Items)
	*a = partition.Add{Items: a.Items[:0]}
	adds.Put(a)
}

// reuseCompletion is the same for a completion.
func reuseCompletion(c *partition.Settle) {
	runner.Recycle(c)
	*c = partition.Settle{}
	completions.Put(c)
}
