package queues

import (
	"context"
	"fmt"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// addRemarks adds to a summary what is true of a queue whatever its cause is: that it is full, and that an operation feeds it.
func (q *Queues) addRemarks(ctx context.Context, row *v1.StoredQueue, s *lag.State, e *v1.QueueExplanation) {
	if c := row.GetConfig(); c.GetMaxLength() > 0 {
		// Workers keep making room, which is taken again at once. So a queue is rarely seen at its very limit.
		if limit := c.GetMaxLength(); s.Ready+s.Held+s.Delayed >= limit-limit/50 {
			effect := "refuses new tasks"
			if c.GetDropOldest() {
				effect = "drops its oldest tasks"
			}
			e.Summary += fmt.Sprintf("; it is full at %d and %s", limit, effect)
		}
	}
	if !s.Revived {
		return
	}
	// An error only costs the remark.
	running, _ := q.readOperations(ctx, routing.Root(row.GetNamespace(), row.GetName()), true)
	verbs := map[v1.TaskAction]string{v1.TaskAction_TASK_ACTION_REDRIVE: "redrives tasks", v1.TaskAction_TASK_ACTION_RUN_NOW: "brings tasks forward"}
	for _, op := range running {
		verb := verbs[op.GetRequest().GetAction()]
		if verb == "" || op.GetRequest().GetDryRun() {
			continue
		}
		e.Summary += "; an operation " + verb
		if rate := op.GetRequest().GetRateLimit(); rate > 0 {
			e.Summary += fmt.Sprintf(" at %g/s", rate)
		}
		if e.GetNextStep() == "" || e.GetCause() == v1.QueueExplanation_CAUSE_NONE {
			e.NextStep = newScene(row).Command("operation get", []string{row.GetName(), op.GetId()})
		}
		return
	}
}
