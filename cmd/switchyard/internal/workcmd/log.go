package workcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// briefAttempts shortens the worker's log entry for a failed attempt to one line. The command's standard error is
// already in the log, so the line adds only the task ID and the exit status.
type briefAttempts struct {
	slog.Handler
	out io.Writer
}

func (h briefAttempts) Handle(ctx context.Context, r slog.Record) error {
	attrs := map[string]string{}
	r.Attrs(func(a slog.Attr) bool {
		attrs[a.Key] = a.Value.String()
		// The command's own output is on the terminal already.
		if err, ok := a.Value.Any().(error); ok {
			if f, ok := errors.AsType[*attemptError](err); ok {
				attrs[a.Key] = f.brief
			}
		}
		return true
	})
	if attrs["attempt"] == "" || attrs["error"] == "" {
		return h.Handler.Handle(ctx, r)
	}
	why := attrs["error"]
	// The worker logs failures of one kind less and less often.
	if n := attrs["not_logged"]; n != "" {
		why += " (and " + n + " similar failures)"
	}
	_, err := fmt.Fprintf(h.out, "switchyard: attempt %s of task %s failed: %s\n", attrs["attempt"], attrs["id"], cli.Printable(why, 300))
	return err
}

func (h briefAttempts) WithAttrs(attrs []slog.Attr) slog.Handler {
	return briefAttempts{h.Handler.WithAttrs(attrs), h.out}
}
