package divert

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Store keeps a task, and returns its ID.
type Store func(ctx context.Context, queue string, spec *v1.TaskSpec) (id string, err error)

// Add passes a switchyard.Task through the middleware of a *switchyard.Client to store, and returns a switchyard.AddResult. The SDK sets it.
var Add func(ctx context.Context, client any, queue string, task any, store Store) (any, error)
