package hints

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// Hints about failed dependents: tasks that died because a dependency failed, and could now run without it.

const IncludeFailedDependents = "include-failed-dependents"

func failedDependent(t *v1.Task) bool {
	return t.GetDeath().GetCause() == v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED
}

// FindFailedDependents returns the first failed dependents of a selection.
func FindFailedDependents(ctx context.Context, a *cli.App, conn *cli.Conn, s Selection) []*v1.Task {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	// They have had no attempts, which narrows the search.
	filter := &v1.TaskFilter{}
	proto.Merge(filter, s.Filter)
	filter.MaxAttempts, s.Filter = new(int32(0)), filter
	return slices.DeleteFunc(deadOf(ctx, a, conn, s), func(t *v1.Task) bool { return !failedDependent(t) })
}

// WarnOfFailedDependents warns before a redrive, or a move of tasks by their IDs, if it revives failed dependents.
func WarnOfFailedDependents(ctx context.Context, a *cli.App, s Selection, move bool) {
	if move && len(s.IDs) == 0 || !move && !s.coversDead() {
		return
	}
	Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		for _, t := range FindFailedDependents(ctx, a, conn, s) {
			if move {
				fmt.Fprintf(a.Stderr, "warning: task %s died because a dependency failed; once moved, such tasks run without it\n", t.GetId())
				return
			}
			// A redrive leaves dead letters alone.
			if t.GetState() == v1.TaskState_TASK_STATE_DEAD {
				fmt.Fprintf(a.Stderr, "warning: task %s died because a dependency failed; such tasks wait only for dependencies that still exist, "+
					"and run without one that was cancelled or removed\n", t.GetId())
				return
			}
		}
	})
}

// MoveFailedDependentsCommand returns the command line that moves a selection with its failed dependents.
func MoveFailedDependentsCommand(ctx context.Context, a *cli.App, s Selection, to string, dryRun bool) string {
	words := slices.Concat([]string{s.Queue}, s.IDs, s.Words)
	if origin := s.Filter.GetHeaders()[api.HeaderOriginQueue]; origin != "" {
		words = append(words, "--header", api.HeaderOriginQueue+"="+origin)
	}
	if len(words) == 1 {
		words = append(words, "--state", "dead")
	}
	if words = append(append(words, "--move-to", to), failedDependentsFlag(ctx, a)...); dryRun {
		words = append(words, "--dry-run")
	}
	return cli.Printable(a.Command("task update", words...), cli.Unlimited)
}

// failedDependentsFlag returns what makes a move take failed dependents. Below feature level 3, only their error selects them.
func failedDependentsFlag(ctx context.Context, a *cli.App) []string {
	if _, err := a.ServerInfo(ctx, feature.DeathCauses); err != nil {
		return []string{"--error", api.DependencyFailed}
	}
	return []string{"--" + IncludeFailedDependents}
}

// HeldByDependency returns one of the first few IDs whose task waits for another, or "".
func HeldByDependency(ctx context.Context, a *cli.App, queue string, ids []string) (held string) {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		for _, id := range ids[:min(len(ids), hintProbes)] {
			resp, _ := conn.Tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.Namespace, Queue: queue, Id: id})
			if resp.GetTask().GetHeldBy() == v1.HoldReason_HOLD_REASON_DEPENDENCY {
				held = id
				return
			}
		}
	})
	return held
}
