package matching

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

func keyLimitsOf(c *v1.QueueConfig) keygate.Limits {
	if c == nil {
		return keygate.Limits{}
	}
	l := keygate.Limits{Default: c.KeyConcurrency, Overrides: map[string]int32{}}
	for _, o := range c.GetKeyOverrides() {
		if o.Concurrency != nil {
			l.Overrides[o.GetKey()] = o.GetConcurrency()
		}
	}
	return l
}

func keyLimitError(id routing.Partition, limit int) error {
	return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": id.Queue},
		"a partition of queue %q has tasks of %d keys, which is its limit; let workers catch up, remove dead tasks, or raise matching.keys", id.Queue, limit)
}

// recallSequences gives repeated adds the sequence numbers of their tasks, since the first answer may have been lost.
// The number of a task that has ended is no longer known.
func (e *Engine) recallSequences(ctx context.Context, o *runner, items []partition.AddItem) error {
	var repeated []*partition.AddItem
	for i := range items {
		if it := &items[i]; it.Result == partition.AlreadyAdded && it.Ties.GetKey() != "" {
			repeated = append(repeated, it)
		}
	}
	if repeated == nil {
		return nil
	}
	found, err := viewOwned(ctx, e, o, func(v *storage.View) (numbers []uint64, _ error) {
		for _, it := range repeated {
			f, _, err := rows.FindTask(v, o.uid, it.ID)
			if err != nil {
				return nil, err
			}
			numbers = append(numbers, f.Ties.GetSequence())
		}
		return numbers, nil
	})
	for i, n := range found {
		repeated[i].Ties.Sequence = n
	}
	return e.StoreError(err)
}
