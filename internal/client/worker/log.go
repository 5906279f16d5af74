package worker

import (
	"context"
	"log/slog"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/attempt"
)

// Log is the log of a running job. The zero Log keeps nothing.
type Log struct{ r *recorder }

// Log returns the log of the job. It works on nil.
func (j *Job) Log() Log {
	if j == nil {
		return Log{}
	}
	return Log{j.recorder()}
}

// LogOf returns the log of the job whose handler has that context.
func LogOf(ctx context.Context) Log {
	r, _ := ctx.Value(attempt.Key{}).(*recorder)
	return Log{r}
}

// Keeps reports whether a line would be kept.
func (l Log) Keeps(level slog.Level) bool {
	return l.r != nil && l.r.worker.opts.TaskLogs && (level >= slog.LevelWarn || !l.r.replaying.Load())
}

// Write adds a line that is kept.
func (l Log) Write(level slog.Level, step attempt.Step, text string) {
	line := &v1.LogLine{Text: l.r.worker.storedLine(l.r.job, text), Level: strings.ToLower(level.String()), Step: step.Name, Time: timestamppb.Now()}
	if step.Attempt > 0 {
		line.StepAttempt = &step.Attempt
	}
	l.r.log.Add(line)
}
