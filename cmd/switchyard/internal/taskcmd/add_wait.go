package taskcmd

import (
	"maps"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/bulkadd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// addedTasks collects the tasks of a stream for --wait. As a Source, it ends the stream before there are too many.
type addedTasks struct {
	bulkadd.Source
	queue string
	read  int

	mu     sync.Mutex
	byItem map[int64]switchyard.TaskRef
}

func (t *addedTasks) Next() (bulkadd.Item, error) {
	item, err := t.Source.Next()
	if t.read++; err == nil && t.read > maxAwaited {
		return item, &cli.ExitError{Code: cli.ExitUsage, Err: errTooManyAwaited}
	}
	return item, err
}

func (t *addedTasks) note(items []bulkadd.Item, outcomes []bulkadd.Outcome) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, o := range outcomes {
		if o.Err == nil {
			t.byItem[items[i].Number] = switchyard.TaskRef{ID: o.ID, Queue: t.queue, Key: o.Key}
		}
	}
}

// refs returns the tasks in the order of the input.
func (t *addedTasks) refs() []switchyard.TaskRef {
	return cli.Map(slices.Sorted(maps.Keys(t.byItem)), func(item int64) switchyard.TaskRef { return t.byItem[item] })
}
