package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Hints about orphans: tasks that have died because a dependency failed, and that could now run without it.

// diedOfDependency reports whether a dead task or a dead letter is an orphan.
func diedOfDependency(t *v1.Task) bool {
	if t.GetState() == v1.TaskState_TASK_STATE_DEAD {
		return t.GetAttempt() == 0 && strings.HasPrefix(t.GetLastError(), api.DependencyFailed)
	}
	return t.GetHeaders()[api.HeaderAttempts] == "0" && strings.HasPrefix(t.GetHeaders()[api.HeaderLastError], api.DependencyFailed)
}

// movesOrphans reports whether a move of the selection takes orphans.
func (s selection) movesOrphans() bool {
	return len(s.ids) > 0 || strings.Contains(strings.ToLower(s.filter.GetErrorContains()), api.DependencyFailed)
}

// orphansOf returns the first orphans of a selection.
func (a *app) orphansOf(ctx context.Context, conn *conn, s selection) []*v1.Task {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	filter := &v1.TaskFilter{}
	proto.Merge(filter, s.filter)
	filter.ErrorContains = cmp.Or(filter.ErrorContains, api.DependencyFailed)
	s.filter = filter
	return slices.DeleteFunc(a.deadOf(ctx, conn, s), func(t *v1.Task) bool { return !diedOfDependency(t) })
}

// warnOfOrphans is called before a redrive, or a move to another queue, and says if that revives orphans.
func (a *app) warnOfOrphans(ctx context.Context, s selection, move bool) {
	if move && !s.movesOrphans() || !move && !s.coversDead() {
		return
	}
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		for _, t := range a.orphansOf(ctx, conn, s) {
			if move {
				fmt.Fprintf(a.stderr, "warning: tasks that died because a dependency failed, such as %s, run without it once they are moved\n", t.GetId())
				return
			}
			// A redrive leaves dead letters alone.
			if t.GetState() == v1.TaskState_TASK_STATE_DEAD {
				fmt.Fprintf(a.stderr, "warning: tasks that died because a dependency failed, such as %s, wait again only for those that still exist; "+
					"they run without one that was cancelled or has gone\n", t.GetId())
				return
			}
		}
	})
}

// hintSkippedOrphans says why a move has left orphans and how to move them, and reports whether there are any.
func (a *app) hintSkippedOrphans(ctx context.Context, conn *conn, s selection, to string, dryRun bool) bool {
	if s.movesOrphans() || len(a.orphansOf(ctx, conn, s)) == 0 {
		return false
	}
	words := append([]string{s.queue}, s.words...)
	if origin := s.filter.GetHeaders()[api.HeaderOriginQueue]; origin != "" {
		words = append(words, "--header", api.HeaderOriginQueue+"="+origin)
	}
	const why = "Tasks that died because a dependency failed are skipped, as they would run without it."
	if s.filter.GetErrorContains() != "" {
		// A command has only one --error, and another text would select other tasks.
		fmt.Fprintf(a.stderr, "%s To move them regardless, give their IDs; see:\n  %s\n", why, printable(a.command("task list", words...), unlimited))
		return true
	}
	words = append(words, "--error", api.DependencyFailed)
	fmt.Fprintf(a.stderr, "%s To see them, and to move them regardless:\n  %s\n", why, printable(a.command("task list", words...), unlimited))
	if words = append(words, "--move-to", to); dryRun {
		words = append(words, "--dry-run")
	}
	fmt.Fprintf(a.stderr, "  %s\n", printable(a.command("task update", words...), unlimited))
	return true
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
