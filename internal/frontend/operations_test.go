package frontend

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

func TestUpdateTasks_refusesWhatIsEmptyOrAmbiguous(t *testing.T) {
	// The backend has no methods, so a request that passes the checks fails as INTERNAL.
	f, err := New(Options{Backend: struct{ Backend }{}})
	require.NoError(t, err)
	const cancel = `action: TASK_ACTION_CANCEL `
	for want, requests := range map[string][]string{
		reason.InvalidRequest: {
			cancel, cancel + `filter {}`, cancel + `filter {states: [] key: "" min_attempts: 0} ids: []`,
			cancel + `all: true filter {key: "k"}`, cancel + `all: true ids: "01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10"`,
			`all: true`, `all: true action: 99`, cancel + `all: true priority: 1`, cancel + `all: true to_queue: "b"`, cancel + `all: true delay {seconds: 1}`,
			`all: true action: TASK_ACTION_MOVE`, `all: true action: TASK_ACTION_MOVE to_queue: "manage"`,
			`all: true action: TASK_ACTION_DELAY delay {}`, `all: true action: TASK_ACTION_SET_PRIORITY`,
			cancel + `all: true rate_limit: nan`, cancel + `all: true rate_limit: inf`, cancel + `all: true rate_limit: -1`, cancel + `all: true rate_limit: 0.001`,
			cancel + `all: true operation_id: "a/b"`,
		},
		reason.InvalidFilter:   {cancel + `filter {states: TASK_STATE_COMPLETED}`, cancel + `filter {kinds: ""}`},
		reason.InvalidTaskID:   {cancel + `ids: ""`},
		reason.InvalidPriority: {`all: true action: TASK_ACTION_SET_PRIORITY priority: 6`},
		reason.InvalidDuration: {`all: true action: TASK_ACTION_DELAY delay {seconds: -1}`},
	} {
		for _, text := range requests {
			_, err := f.UpdateTasks(t.Context(), parsed(t, &v1.UpdateTasksRequest{}, `queue: "manage" `+text))
			assert.Equal(t, want, reason.Of(err), text)
		}
	}
}

func TestOperations_showValuesOfHeadersOnlyWithTheRightToPayloads(t *testing.T) {
	f, _ := restricted()
	id, _ := f.identify(t.Context())
	for queue, want := range map[string]string{"manage": "", "manage-payloads": "acme"} {
		filter := &v1.TaskFilter{Headers: map[string]string{"customer": "acme"}}
		_, err := f.authorize(t.Context(), method.Named("UpdateTasks"), &v1.UpdateTasksRequest{Queue: queue, Filter: filter})
		assert.Equal(t, id.May(access.Payloads, DefaultNamespace, queue), err == nil)
		op := &v1.Operation{Namespace: DefaultNamespace, Queue: queue, Request: &v1.UpdateTasksRequest{Filter: filter}}
		method.Named("GetOperation").Redact.Apply(id, "", "", &v1.GetOperationResponse{Operation: op})
		assert.Equal(t, want, filter.Headers["customer"])
		filter.Headers["customer"] = "acme"
		method.Named("ListOperations").Redact.Apply(id, "", "", &v1.ListOperationsResponse{Operations: []*v1.Operation{op}})
		assert.Equal(t, want, filter.Headers["customer"])
	}
}

func TestGetOperation_isForThoseWhoMayReadOrStartOne(t *testing.T) {
	f, _ := restricted()
	for queue, want := range map[string]string{"manage": "", "read": "", "add": reason.AccessDenied} {
		_, err := f.authorize(t.Context(), method.Named("GetOperation"), &v1.GetOperationRequest{Queue: queue})
		assert.Equal(t, want, reason.Of(err), queue)
	}
}
