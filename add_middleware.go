package switchyard

import (
	"context"
	"fmt"
	"slices"
)

// AddFunc adds tasks to a queue, and returns one result per task.
type AddFunc func(ctx context.Context, queue string, tasks []Task) ([]AddResult, error)

// AddMiddleware wraps the adding of tasks, as Middleware wraps their handling.
// It sees each call of Add, AddMany and AddSticky once, however many requests
// and retries that takes. It must be safe for concurrent use.
//
// The tasks and their headers belong to the caller. To change them, pass copies
// to next, and keep their number and order.
type AddMiddleware func(next AddFunc) AddFunc

// WithAddMiddleware wraps all adds of the client. The first middleware is the
// outermost. The option can be given several times.
func WithAddMiddleware(middleware ...AddMiddleware) DialOption {
	return func(o *dialOptions) { o.addMiddleware = append(o.addMiddleware, middleware...) }
}

// wrapAdd puts the client's middleware around one way of adding tasks.
func (c *Client) wrapAdd(add AddFunc) AddFunc {
	for _, middleware := range slices.Backward(c.opts.addMiddleware) {
		add = middleware(add)
	}
	return add
}

// addWrapped is Add for a client with middleware.
func (c *Client) addWrapped(ctx context.Context, queue string, task Task) (AddResult, error) {
	results, err := c.wrapAdd(func(ctx context.Context, queue string, tasks []Task) ([]AddResult, error) {
		if len(tasks) != 1 {
			return nil, fmt.Errorf("switchyard: middleware turned one task into %d", len(tasks))
		}
		result, err := c.add(ctx, queue, &tasks[0])
		if err != nil {
			return nil, err
		}
		return []AddResult{result}, nil
	})(ctx, queue, []Task{task})
	switch {
	case err != nil:
		return AddResult{}, err
	case len(results) != 1:
		return AddResult{}, fmt.Errorf("switchyard: middleware returned %d results for one task", len(results))
	}
	return results[0], nil
}
