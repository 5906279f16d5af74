package main

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Hints about failed dependents: tasks that died because a dependency failed, and could now run without it.

const includeFailedDependents = "include-failed-dependents"

func failedDependent(t *v1.Task) bool {
	return t.GetDeath().GetCause() == v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED
}

// failedDependentsOf returns the first failed dependents of a selection.
func (a *app) failedDependentsOf(ctx context.Context, conn *conn, s selection) []*v1.Task {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	// They have had no attempts, which narrows the search.
	filter := &v1.TaskFilter{}
	proto.Merge(filter, s.filter)
	filter.MaxAttempts, s.filter = new(int32(0)), filter
	return slices.DeleteFunc(a.deadOf(ctx, conn, s), func(t *v1.Task) bool { return !failedDependent(t) })
}

// warnOfFailedDependents warns before a redrive, or a move of tasks by their IDs, if it revives failed dependents.
func (a *app) warnOfFailedDependents(ctx context.Context, s selection, move bool) {
	if move && len(s.ids) == 0 || !move && !s.coversDead() {
		return
	}
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		for _, t := range a.failedDependentsOf(ctx, conn, s) {
			if move {
				fmt.Fprintf(a.stderr, "warning: task %s died because a dependency failed; once moved, such tasks run without it\n", t.GetId())
				return
			}
			// A redrive leaves dead letters alone.
			if t.GetState() == v1.TaskState_TASK_STATE_DEAD {
				fmt.Fprintf(a.stderr, "warning: task %s died because a dependency failed; such tasks wait only for dependencies that still exist, "+
					"and run without one that was cancelled or removed\n", t.GetId())
				return
			}
		}
	})
}

// moveFailedDependentsCommand returns the command line that moves a selection with its failed dependents.
func (a *app) moveFailedDependentsCommand(s selection, to string, dryRun bool) string {
	words := slices.Concat([]string{s.queue}, s.ids, s.words)
	if origin := s.filter.GetHeaders()[api.HeaderOriginQueue]; origin != "" {
		words = append(words, "--header", api.HeaderOriginQueue+"="+origin)
	}
	if len(words) == 1 {
		words = append(words, "--state", "dead")
	}
	if words = append(words, "--move-to", to, "--"+includeFailedDependents); dryRun {
		words = append(words, "--dry-run")
	}
	return printable(a.command("task update", words...), unlimited)
}

// heldByDependency returns one of the first few IDs whose task waits for another, or "".
func (a *app) heldByDependency(ctx context.Context, queue string, ids []string) (held string) {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		for _, id := range ids[:min(len(ids), hintProbes)] {
			resp, _ := conn.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.namespace, Queue: queue, Id: id})
			if resp.GetTask().GetHeldBy() == v1.HoldReason_HOLD_REASON_DEPENDENCY {
				held = id
				return
			}
		}
	})
	return held
}
