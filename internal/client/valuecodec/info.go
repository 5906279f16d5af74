package valuecodec

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
)

// AnyRole stands for the role of a value whose origin the reader does not know.
const AnyRole api.ValueRole = ""

// taskCodec is what switchyard.TaskValueCodec adds to a Codec.
type taskCodec interface {
	EncodeFor(ctx context.Context, data []byte, info api.ValueInfo) ([]byte, error)
}

// needsTask reports whether a codec wants to know more of a value than its role.
func needsTask(codec Codec) bool {
	if builtIn, ok := codec.(interface{ HasTenants() bool }); ok {
		return builtIn.HasTenants()
	}
	_, ok := codec.(taskCodec)
	return ok
}

// RoleInJournal returns the role of the value that an entry or a record of a journal has.
func RoleInJournal(t v1.StepType) api.ValueRole {
	switch t {
	case v1.StepType_STEP_TYPE_CHILD, v1.StepType_STEP_TYPE_GATHER, v1.StepType_STEP_TYPE_ADD:
		return api.RoleResult
	case v1.StepType_STEP_TYPE_RECEIVE, v1.StepType_STEP_TYPE_SIGNAL:
		return api.RoleSignal
	case v1.StepType_STEP_TYPE_NEXT_MESSAGE, v1.StepType_STEP_TYPE_MESSAGE:
		return api.RoleMessage
	}
	return api.RoleStep
}

// GetTask looks up the task that a signal or a message is for.
type GetTask func(context.Context, *v1.GetTaskRequest) (*v1.GetTaskResponse, error)

// Receiver returns the info of a signal or a message. It looks the task up only if a codec needs that.
func (c Chain) Receiver(ctx context.Context, role api.ValueRole, task *v1.GetTaskRequest, get GetTask) (api.ValueInfo, error) {
	info := api.ValueInfo{Role: role, Namespace: task.Namespace, Queue: task.Queue, ID: task.Id, Key: task.Key}
	if !slices.ContainsFunc(c, needsTask) {
		return info, nil
	}
	response, err := get(ctx, task)
	if err != nil {
		return info, err
	}
	t := response.GetTask()
	if t.GetContentWithheld() {
		return info, reason.New(codes.PermissionDenied, reason.AccessDenied, nil,
			`the value codecs need to know the task that gets the %s, which takes the right "payloads"`, role)
	}
	stored, _ := envelope.Parse(t.GetPayload())
	info.Kind = t.GetKind()
	info.Key = t.GetKey()
	info.FairnessKey = t.GetFairnessKey()
	info.Headers = t.GetHeaders()
	info.Tenant = stored.Tenant
	return info, nil
}

// checkHeader compares the header of an encrypted value with the place where it was found. The codec then authenticates it.
func checkHeader(data []byte, role api.ValueRole, e envelope.Envelope) error {
	header, _, ok := envelope.CutHeader(data)
	switch {
	case !ok || header.Tenant != e.Tenant:
		return fmt.Errorf("%w: its header is damaged", ErrInvalid)
	case role != AnyRole && header.Role != string(role):
		return fmt.Errorf("%w: it was encrypted as a %s, not as a %s", ErrInvalid, header.Role, role)
	}
	return nil
}
