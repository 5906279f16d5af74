package world

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"runtime/pprof"

	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/verdict"
)

// logger returns one that writes to the timeline.
func (w *world) logger(name string) *slog.Logger {
	withoutTime := func(groups []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey && len(groups) == 0 {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(logWriter{w, name}, &slog.HandlerOptions{ReplaceAttr: withoutTime}))
}

// label names the caller, and the goroutines that it starts, in profiles.
func label(process string) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("process", process)))
}

type logWriter struct {
	w    *world
	name string
}

func (l logWriter) Write(line []byte) (int, error) {
	_, err := fmt.Fprintf(l.w.Timeline, "%s%8.3f  %s %s", verdict.LogMark, process.Now().Seconds(), l.name, bytes.TrimPrefix(line, []byte("level=")))
	return len(line), err
}
