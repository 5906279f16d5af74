package convert

import (
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// DecodeOperation returns the content of an operation's row.
func DecodeOperation(row *rows.Operation) (*v1.StoredOperation, error) {
	s := &v1.StoredOperation{}
	if proto.Unmarshal([]byte(row.Data), s) != nil || s.GetOperation().GetRequest() == nil {
		return nil, rows.Corrupt("operation")
	}
	return s, nil
}

// ShowOperation returns an operation as users see it. It shares no memory with s.
func ShowOperation(s *v1.StoredOperation) *v1.Operation {
	op := proto.CloneOf(s.GetOperation())
	op.Request.Ids = nil
	describeSkips(op)
	return op
}

// RemovesTasks reports whether an operation cancels or drops tasks.
func RemovesTasks(op *v1.Operation) bool {
	a := op.GetRequest().GetAction()
	return !op.GetRequest().GetDryRun() && (a == v1.TaskAction_TASK_ACTION_CANCEL || a == v1.TaskAction_TASK_ACTION_DROP)
}

// Moves reports whether an operation takes tasks to another queue.
func Moves(op *v1.Operation) bool {
	return op.GetRequest().GetToQueue() != "" && !op.GetRequest().GetDryRun()
}

// MovesTo reports whether one of the operations moves tasks to a queue.
func MovesTo(operations []*v1.Operation, to string) bool {
	return slices.ContainsFunc(operations, func(op *v1.Operation) bool { return Moves(op) && op.GetRequest().GetToQueue() == to })
}

// CheckNoMove refuses a move if one of the running operations of its queue is a move too. Each could take some tasks of a key.
func CheckNoMove(running []*rows.Operation) error {
	for _, row := range running {
		s, err := DecodeOperation(row)
		if err != nil {
			return err
		}
		if op := s.GetOperation(); Moves(op) {
			return reason.New(codes.FailedPrecondition, reason.TooManyOperations, map[string]string{"queue": op.GetQueue(), "operation": op.GetId()},
				"operation %q is moving tasks out of queue %q, and a second move could mix up their order; wait for it to end, or stop it", op.GetId(), op.GetQueue())
		}
	}
	return nil
}

// DropWaiting returns the request that removes the waiting tasks of a queue and skips its dead letters.
func DropWaiting(queue string) *v1.UpdateTasksRequest {
	return &v1.UpdateTasksRequest{Queue: queue, Action: v1.TaskAction_TASK_ACTION_DROP, Filter: &v1.TaskFilter{States: []v1.TaskState{
		v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_DELAYED, v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_HELD,
	}}}
}
