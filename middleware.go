package switchyard

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"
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
				logger.LogAttrs(ctx, slog.LevelWarn, "task failed", append(attrs, slog.Any("error", timedOut(job, err)))...)
			case err == nil:
				logger.LogAttrs(ctx, slog.LevelInfo, "task completed", attrs...)
			case errors.Is(err, ErrRelease):
				logger.LogAttrs(ctx, slog.LevelInfo, "task released", append(attrs, slog.Any("reason", err))...)
			default:
				logger.LogAttrs(ctx, slog.LevelWarn, "task failed", append(attrs, slog.Any("error", err))...)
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
				return typed(FailureTimeout, fmt.Errorf("took longer than %v: %w", limit, err))
			}
			return err
		})
	}
}
