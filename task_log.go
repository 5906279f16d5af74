package switchyard

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

// Log adds a line to the task's log, if WorkerOptions.TaskLogs is set. It never
// waits or fails, and can be called from any goroutine. While a handler replays
// its steps, lines below slog.LevelWarn are left out.
func (j *Job) Log(level slog.Level, text string) {
	if r := j.recorder(); r.logs(level) {
		r.writeLine(level, attempt.Step{}, text)
	}
}

// Logger returns a logger that writes to the task's log, as LogHandler does, and
// to that of the worker. Its calls need no context.
func (j *Job) Logger() *slog.Logger {
	next := slog.Default()
	if s := j.own().source; s != nil {
		next = s.worker.opts.Logger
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

func (h logHandler) recorder(ctx context.Context) *recorder {
	if h.job != nil {
		return h.job.recorder()
	}
	r, _ := ctx.Value(attempt.Key{}).(*recorder)
	return r
}

func (h logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level) || (level >= slog.LevelInfo && h.recorder(ctx).logs(level))
}

func (h logHandler) Handle(ctx context.Context, record slog.Record) error {
	if r := h.recorder(ctx); r.logs(record.Level) {
		step, _ := ctx.Value(attempt.StepKey{}).(attempt.Step)
		r.writeLine(record.Level, step, h.text(ctx, record))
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

// logs reports whether a line would be kept. r may be nil.
func (r *recorder) logs(level slog.Level) bool {
	return r != nil && r.worker.opts.TaskLogs && (level >= slog.LevelWarn || !r.replaying.Load())
}

func (r *recorder) writeLine(level slog.Level, step attempt.Step, text string) {
	line := &v1.LogLine{Text: text, Level: strings.ToLower(level.String()), Step: step.Name, Time: timestamppb.Now()}
	if step.Attempt > 0 {
		line.StepAttempt = &step.Attempt
	}
	r.log.Add(line)
}
