package namespaces

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/quota"
	"github.com/switchyard-dev/switchyard/internal/frontend"
)

type sink struct{ frontend.Backend }

func (sink) AddTasks(context.Context, *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	return nil, nil
}

func (sink) PollTasks(context.Context, *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	return nil, nil
}

func TestEnforce_allocatesNothingForNamespacesThatWereNotCreated(t *testing.T) {
	s := New(nil)
	s.tenants.Store(&map[string]*tenant{"other": newTenant(s, "other", quota.Amounts{})})
	b := s.Enforce(sink{}, nil)
	add, poll := &v1.AddTasksRequest{Namespace: "n", Tasks: []*v1.TaskSpec{{}}}, &v1.PollTasksRequest{Namespace: "n"}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_, _ = b.AddTasks(t.Context(), add)
		_, _ = b.PollTasks(t.Context(), poll)
	}))
}
