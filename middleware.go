package switchyard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Middleware wraps a Handler.
type Middleware func(Handler) Handler

// wrap puts middleware around a handler, the first one outermost.
func wrap(handler Handler, middleware []Middleware) Handler {
	for i := len(middleware) - 1; i >= 0; i-- {
		handler = middleware[i](handler)
	}
	return handler
}

// Logging logs the end of each attempt: failed tasks as warnings, and the
// others at level info.
func Logging(logger *slog.Logger) Middleware {
	return func(next Handler) Handler {
		return HandlerFunc(func(ctx context.Context, job *Job) error {
			start := time.Now()
			err := next.HandleTask(ctx, job)
			attrs := []slog.Attr{
				slog.String("queue", job.Queue),
				slog.String("kind", job.Kind),
				slog.String("id", job.ID),
				slog.Int("attempt", job.Attempt),
				slog.Duration("took", time.Since(start)),
			}
			switch cause := context.Cause(ctx); {
			case errors.Is(cause, ErrTaskCancelled):
				logger.LogAttrs(ctx, slog.LevelInfo, "task cancelled", attrs...)
			case errors.Is(cause, ErrAttemptTimedOut):
				logger.LogAttrs(ctx, slog.LevelWarn, "task failed", append(attrs, slog.Any("error", job.printable(taskerr.TimedOut(job.Timeout, err))))...)
			case err == nil:
				logger.LogAttrs(ctx, slog.LevelInfo, "task completed", attrs...)
			case errors.Is(err, ErrRelease):
				logger.LogAttrs(ctx, slog.LevelInfo, "task released", append(attrs, slog.Any("reason", job.printable(err)))...)
			default:
				logger.LogAttrs(ctx, slog.LevelWarn, "task failed", append(attrs, slog.Any("error", job.printable(err)))...)
			}
			return err
		})
	}
}

// Recover turns a panic of the handler into a *PanicError, so that outer
// middleware can see it as an error. Workers recover from panics with or
// without it.
func Recover() Middleware {
	return func(next Handler) Handler {
		return HandlerFunc(func(ctx context.Context, job *Job) (err error) {
			defer func() {
				if value := recover(); value != nil {
					err = newPanicError(value)
				}
			}()
			return next.HandleTask(ctx, job)
		})
	}
}

func newPanicError(value any) *PanicError {
	return &PanicError{Value: value, Stack: cut(string(debug.Stack()), maxStack)}
}

// Timeout limits the duration of each attempt. The context of the handler ends
// after this time. If the handler then returns an error, the error text
// mentions the timeout. Unlike with Task.Timeout, the server does not know of it.
func Timeout(limit time.Duration) Middleware {
	return func(next Handler) Handler {
		return HandlerFunc(func(ctx context.Context, job *Job) error {
			bounded, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			err := next.HandleTask(bounded, job)
			if err != nil && bounded.Err() == context.DeadlineExceeded && ctx.Err() == nil {
				return taskerr.Typed(FailureTimeout, fmt.Errorf("took longer than %v: %w", limit, err))
			}
			return err
		})
	}
}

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
