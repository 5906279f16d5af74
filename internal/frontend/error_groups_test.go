package frontend

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
)

// failedBackend has one failed task, and remembers whether it was asked for broad groups.
type failedBackend struct {
	Backend
	broad bool
}

func (b *failedBackend) GetTask(context.Context, *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
	return &v1.GetTaskResponse{Task: &v1.Task{LastError: "KeyError: 'email'"}}, nil
}

func (b *failedBackend) ListErrorGroups(_ context.Context, req *v1.ListErrorGroupsRequest) (*v1.ListErrorGroupsResponse, error) {
	b.broad = req.GetBroad()
	return &v1.ListErrorGroupsResponse{}, nil
}

func TestErrorGroups_areBroadWhileOldNodesMayRun(t *testing.T) {
	backend, level, p := &failedBackend{}, &feature.Gate{}, errorgroup.Parse("KeyError: 'email'")
	f, err := New(Options{Backend: backend, Level: level, Limits: api.DefaultLimits()})
	require.NoError(t, err)
	for _, want := range []string{p.BroadID(), p.ID()} {
		_, err := f.ListErrorGroups(t.Context(), &v1.ListErrorGroupsRequest{Queue: "q"})
		require.NoError(t, err)
		require.Equal(t, want == p.BroadID(), backend.broad)
		got, err := f.GetTask(t.Context(), &v1.GetTaskRequest{Queue: "q", Id: "01900000-0000-7000-8000-000000000000"})
		require.NoError(t, err)
		require.Equal(t, want, got.GetTask().GetErrorGroup())
		level.Raise(feature.ExtensibleRows)
	}
}
