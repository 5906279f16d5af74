package steps_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// add is what the example of steps needs from the tests around it.
func add(t *testing.T, yard *switchyardtest.Server, task switchyard.Task) switchyard.TaskRef {
	added, err := yard.Client.Add(t.Context(), "q", task)
	require.NoError(t, err)
	return switchyard.TaskRef{Queue: "q", ID: added.ID}
}
