package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Hints are optional, so their lookups are kept cheap.
const (
	hintProbes       = 20
	hintScanLimit    = 10_000
	hintTime         = time.Second
	hintQueues       = 3
	hintGroupedTasks = 1000
)

// failureHint points from queue counts to "queue errors". Counts alone can hide a failing handler: once its backoff
// ends, a task counts as ready or held.
type failureHint struct {
	failed []string // queues that have failed tasks
	unsure []string // queues that may have some
}

func (h *failureHint) add(queue string, n *v1.QueueCounts) {
	switch {
	case n.GetDead()+n.GetRetrying() > 0:
		h.failed = append(h.failed, queue)
	case n.GetReady()+n.GetHeld() > 0 && len(h.unsure) < hintProbes:
		h.unsure = append(h.unsure, queue)
	}
}

// print looks for failed tasks in the candidate queues, and prints the hint.
func (h *failureHint) print(ctx context.Context, a *app, conn *conn) {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	// A leased task counts its running attempt, so it would match without having failed.
	filter := &v1.TaskFilter{MinAttempts: 1, States: []v1.TaskState{v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_HELD}}
	var retrying []string
	for _, queue := range h.unsure {
		// An error only costs the hint.
		page, _ := conn.tasks.ListTasks(ctx, &v1.ListTasksRequest{Namespace: a.namespace, Queue: queue, Filter: filter, PageSize: 1, ScanLimit: hintScanLimit})
		if len(page.GetTasks()) > 0 || len(a.lettersOf(ctx, conn, selection{queue: queue})) > 0 {
			retrying = append(retrying, queue)
		}
	}
	// Dead and retrying tasks show in the counts, so queues with hidden failures come first.
	var failed []string
	for _, queue := range append(retrying, h.failed...) {
		// One more than is named shows that there are others.
		if len(failed) <= hintQueues && !allErrorsHidden(ctx, a, conn, queue) {
			failed = append(failed, queue)
		}
	}
	if len(failed) == 0 {
		return
	}
	names := strings.Join(failed[:min(len(failed), hintQueues)], ", ")
	if len(failed) > hintQueues {
		names += " and other queues"
	}
	fmt.Fprintf(a.stderr, "Tasks have failed in %s; see why: %s\n", names, a.command("queue errors", failed[0]))
}

// allErrorsHidden reports whether all error groups of a queue are known to be resolved or ignored.
func allErrorsHidden(ctx context.Context, a *app, conn *conn, queue string) bool {
	resp, err := conn.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{Namespace: a.namespace, Queue: queue, MaxGroups: 1, MaxTasks: hintGroupedTasks})
	return err == nil && !resp.GetStoppedEarly() && resp.GetHiddenTasks() == resp.GetTasks()
}
