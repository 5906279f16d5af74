package hints

import (
	"context"
	"fmt"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// Hints are optional, so their lookups are kept cheap.
const (
	hintProbes       = 20
	hintScanLimit    = 10_000
	hintTime         = time.Second
	hintQueues       = 3
	hintGroupedTasks = 1000
)

// Failures points from queue counts to "queue errors". Counts alone can hide a failing handler: once its backoff
// ends, a task counts as ready or held.
type Failures struct {
	failed []string // queues that have failed tasks
	unsure []string // queues that may have some
}

func (h *Failures) Add(queue string, n *v1.QueueCounts) {
	switch {
	case n.GetDead()+n.GetRetrying() > 0:
		h.failed = append(h.failed, queue)
	case n.GetReady()+n.GetHeld() > 0 && len(h.unsure) < hintProbes:
		h.unsure = append(h.unsure, queue)
	}
}

// Print looks for failed tasks in the candidate queues, and prints the hint.
func (h *Failures) Print(ctx context.Context, a *cli.App, conn *cli.Conn) {
	ctx, cancel := context.WithTimeout(ctx, hintTime)
	defer cancel()
	// A leased task counts its running attempt, so it would match without having failed.
	filter := &v1.TaskFilter{MinAttempts: 1, States: []v1.TaskState{v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_HELD}}
	var retrying []string
	for _, queue := range h.unsure {
		// An error only costs the hint.
		page, _ := conn.Tasks.ListTasks(ctx, &v1.ListTasksRequest{Namespace: a.Namespace, Queue: queue, Filter: filter, PageSize: 1, ScanLimit: hintScanLimit})
		if len(page.GetTasks()) > 0 || len(FindDeadLetters(ctx, a, conn, Selection{Queue: queue})) > 0 {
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
	fmt.Fprintf(a.Stderr, "Tasks have failed in %s; see why: %s\n", names, a.Command("queue errors", failed[0]))
}

// allErrorsHidden reports whether all error groups of a queue are known to be resolved or ignored.
func allErrorsHidden(ctx context.Context, a *cli.App, conn *cli.Conn, queue string) bool {
	resp, err := conn.Queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{Namespace: a.Namespace, Queue: queue, MaxGroups: 1, MaxTasks: hintGroupedTasks})
	return err == nil && !resp.GetStoppedEarly() && resp.GetHiddenTasks() == resp.GetTasks()
}
