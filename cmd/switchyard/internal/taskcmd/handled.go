package taskcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// Sparing has the flags that leave handled failures and started runs alone.
type Sparing struct{ SkipHandled, KeepStarted bool }

// AddSkipHandled adds --skip-handled to a command.
func (s *Sparing) AddSkipHandled(c *cobra.Command) {
	c.Flags().BoolVar(&s.SkipHandled, "skip-handled", false, "leave tasks dead if a failure handler or a caller has dealt with their failure")
}

// AddKeepStarted adds --keep-started to a command.
func (s *Sparing) AddKeepStarted(c *cobra.Command) {
	c.Flags().BoolVar(&s.KeepStarted, "keep-started", false, "do not remove unfinished tasks that have recorded a step, or their gathered children")
}

// Apply sets the options of a request. It fails if the server would ignore them.
func (s Sparing) Apply(ctx context.Context, a *cli.App, req *v1.UpdateTasksRequest) (err error) {
	if s.SkipHandled {
		req.SkipHandled = new(true)
		err = a.Require(ctx, feature.HandledFailures, "--skip-handled")
	}
	if s.KeepStarted && err == nil {
		req.KeepStarted = new(true)
		err = a.Require(ctx, feature.HandledFailures, "--keep-started")
	}
	return err
}

// ReportHandled says how many handled failures a redrive has met.
func (s Sparing) ReportHandled(a *cli.App, n int64) {
	switch {
	case n == 0:
	case s.SkipHandled:
		fmt.Fprintf(a.Stderr, "Skipped %s whose failure is handled by a failure handler or a caller.\n", text.Plural(n, "task"))
	default:
		fmt.Fprintf(a.Stderr, "warning: this includes %s whose failure was already handled; --skip-handled leaves such tasks dead\n", text.Plural(n, "task"))
	}
}

// ReportStarted says how many tasks of started runs a removal has met.
func (s Sparing) ReportStarted(a *cli.App, n int64) {
	switch {
	case n == 0:
	case s.KeepStarted:
		fmt.Fprintf(a.Stderr, "Kept %s of runs that have started.\n", text.Plural(n, "task"))
	default:
		fmt.Fprintf(a.Stderr, "warning: this includes %s of runs that had started; --keep-started keeps such tasks\n", text.Plural(n, "task"))
	}
}
