package frontend

import (
	"cmp"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
)

// mayMove returns an error if a request sends tasks to another queue, and its caller may not do that.
func mayMove(id *access.Identity, namespace, queue string, req any) error {
	var field, to string
	switch r := req.(type) {
	case *v1.PutScheduleRequest:
		return mayHandle(id, namespace, r.GetSpec().GetTask())
	case interface{ GetConfig() *v1.QueueConfig }:
		field, to = "dead_letter_queue", r.GetConfig().GetDeadLetterQueue()
	case interface{ GetToQueue() string }:
		field, to = "to_queue", r.GetToQueue()
	}
	if to == "" || to == queue {
		return nil
	}
	// Without the second right, a manager could read payloads by moving tasks to a queue that it may poll.
	return cmp.Or(needOn(id, access.Add, namespace, to, field), needOn(id, access.Payloads, namespace, queue, field))
}

// mayRefer returns an error if a task names a task of another queue, and its producer may not do that.
func mayRefer(id *access.Identity, namespace string, t *v1.TaskSpec) error {
	for _, ref := range t.After {
		// Waiting for a task tells only whether it exists and how it ends, which readers know anyway.
		if ref.Queue != "" && !id.May(access.Read, namespace, ref.Queue) {
			if err := needOn(id, access.Add, namespace, ref.Queue, "after"); err != nil {
				return err
			}
		}
	}
	if err := mayHandle(id, namespace, t); err != nil {
		return err
	}
	// A member can start the final task, or make it fail.
	if queue := t.Batch.GetQueue(); queue != "" {
		return needOn(id, access.Add, namespace, queue, "batch")
	}
	return nil
}

// mayHandle returns an error if a task has a failure handler in a queue to which its producer may not add.
func mayHandle(id *access.Identity, namespace string, t *v1.TaskSpec) error {
	if queue := t.GetOnFailure().GetQueue(); queue != "" {
		return needOn(id, access.Add, namespace, queue, "on_failure")
	}
	return nil
}

func needOn(id *access.Identity, right access.Right, namespace, queue, field string) error {
	if id.May(right, namespace, queue) {
		return nil
	}
	where := "all queues"
	if queue != "" {
		where = "queue " + strconv.Quote(shorten(queue))
	}
	return reason.New(codes.PermissionDenied, reason.AccessDenied, map[string]string{"right": right.String(), "field": field, "queue": cut(queue, 255)},
		"%s needs the %q right on %s, which the %s %q does not have", field, right, where, id.Credential, id.Name)
}
