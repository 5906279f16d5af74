package switchyard

import (
	"cmp"
	"context"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/client/divert"
)

func init() {
	divert.Add = func(ctx context.Context, client any, queue string, task any, store divert.Store) (any, error) {
		c := client.(*Client)
		results, err := c.wrapAdd(func(ctx context.Context, queue string, tasks []Task) (results []AddResult, _ error) {
			tasks, err := c.encodeTasks(ctx, queue, tasks, c.opts.codecs.Encode)
			if err != nil {
				return nil, err
			}
			for _, task := range tasks {
				spec, err := task.spec(task.ID)
				if err != nil {
					return nil, err
				}
				id, err := store(ctx, queue, spec)
				if err != nil {
					return nil, fmt.Errorf("add a task to queue %q: %w", queue, err)
				}
				results = append(results, AddResult{ID: id, queue: queue, key: task.Key})
			}
			return results, nil
		})(ctx, queue, []Task{task.(Task)})
		if len(results) == 0 {
			return AddResult{}, err
		}
		return results[0], cmp.Or(err, results[0].Err)
	}
}
