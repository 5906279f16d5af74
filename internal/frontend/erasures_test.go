package frontend

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

func TestEraseTasks_refusesWhatCouldSelectEverybodysTasks(t *testing.T) {
	// The backend has no methods, so a request that passes the checks fails as INTERNAL.
	f, err := New(Options{Backend: struct{ Backend }{}})
	require.NoError(t, err)
	for want, requests := range map[string][]string{
		reason.InvalidRequest: {``, `filter {}`, `queues: "a"`, `filter {fairness_key: "" no_children: false}`, `filter {no_children: true}`, `filter {key: "k"} erasure_id: "a/b"`},
		reason.InvalidFilter: {
			`filter {headers {key: "tenant"}}`, `filter {kinds: ""}`, `filter {workers: "w"}`, `filter {silent: true}`,
		},
		reason.InvalidTaskID:    {`ids: ""`},
		reason.InvalidQueueName: {`filter {key: "k"} queues: ""`},
		reason.Internal:         {`filter {key: "k"}`, `filter {states: TASK_STATE_COMPLETED}`},
	} {
		for _, text := range requests {
			_, err := f.EraseTasks(t.Context(), parsed(t, &v1.EraseTasksRequest{}, text))
			assert.Equal(t, want, reason.Of(err), text)
		}
	}
}

func TestErasures_needTheRightToManageAllQueues(t *testing.T) {
	for name, req := range map[string]proto.Message{
		"EraseTasks":   &v1.EraseTasksRequest{Queues: []string{"manage"}, DryRun: true},
		"GetErasure":   &v1.GetErasureRequest{},
		"ListErasures": &v1.ListErasuresRequest{},
		"StopErasure":  &v1.StopErasureRequest{},
	} {
		f, id := restricted()
		_, err := f.authorize(t.Context(), method.Named(name), req)
		assert.Equal(t, reason.AccessDenied, reason.Of(err), name)

		id.Grants = []access.Grant{{Rights: access.Manage, Namespace: DefaultNamespace, Queues: []string{"*"}}}
		_, err = f.authorize(t.Context(), method.Named(name), req)
		assert.NoError(t, err, name)
	}
}
