package switchyard

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/attempt"
	"github.com/switchyard-dev/switchyard/internal/client/worker"
)

// Log adds a line to the task's log, if WorkerOptions.TaskLogs is set. It never
// waits or fails, and can be called from any goroutine. While a handler replays
// its steps, lines below slog.LevelWarn are left out.
func (j *Job) Log(level slog.Level, text string) {
	if log := j.leased.Log(); log.Keeps(level) {
		log.Write(level, attempt.Step{}, text)
	}
}

// Logger returns a logger that writes to the task's log, as LogHandler does, and
// to that of the worker. Its calls need no context. With
// WithEncodedLogsAndErrors, it writes only to the task's log.
func (j *Job) Logger() *slog.Logger {
	next := slog.Default()
	if j.worker != nil {
		next = j.worker.opts.Logger
	}
	if j.EncodesLogsAndErrors() {
		next = slog.New(slog.DiscardHandler)
	}
	handler := next.With("queue", j.Queue, "kind", j.Kind, "id", j.ID).Handler()
	if wrapped, ok := handler.(logHandler); ok {
		handler = wrapped.next
	}
	return slog.New(logHandler{next: handler, job: j})
}

// LogHandler returns a handler that passes records on to next. If a record has
// the context of a task's handler, as with slog.InfoContext, it also goes to that
// task's log; see Job.Log. Levels below slog.LevelInfo do so only if next takes them.
func LogHandler(next slog.Handler) slog.Handler { return logHandler{next: next} }

type logHandler struct {
	next slog.Handler
	job  *Job // nil: that of the context
	// with repeats the calls of WithAttrs and WithGroup.
	with []func(slog.Handler) slog.Handler
}

func (h logHandler) log(ctx context.Context) worker.Log {
	if h.job != nil {
		return h.job.leased.Log()
	}
	return worker.LogOf(ctx)
}

func (h logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level) || (level >= slog.LevelInfo && h.log(ctx).Keeps(level))
}

func (h logHandler) Handle(ctx context.Context, record slog.Record) error {
	if log := h.log(ctx); log.Keeps(record.Level) {
		step, _ := ctx.Value(attempt.StepKey{}).(attempt.Step)
		log.Write(record.Level, step, h.text(ctx, record))
	}
	if !h.next.Enabled(ctx, record.Level) {
		return nil
	}
	return h.next.Handle(ctx, record)
}

// text returns the message of a record, followed by its attributes as slog.TextHandler writes them.
func (h logHandler) text(ctx context.Context, record slog.Record) string {
	var out strings.Builder
	var handler slog.Handler = slog.NewTextHandler(&out, nil)
	for _, with := range h.with {
		handler = with(handler)
	}
	message := record.Message
	record.Time = time.Time{}
	record.Level = slog.LevelInfo
	record.Message = ""
	_ = handler.Handle(ctx, record) // A Builder takes everything.
	return message + strings.TrimSuffix(strings.TrimPrefix(out.String(), `level=INFO msg=""`), "\n")
}

func (h logHandler) derive(with func(slog.Handler) slog.Handler) slog.Handler {
	return logHandler{with(h.next), h.job, append(slices.Clip(h.with), with)}
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.derive(func(next slog.Handler) slog.Handler { return next.WithAttrs(slices.Clone(attrs)) })
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return h.derive(func(next slog.Handler) slog.Handler { return next.WithGroup(name) })
}
