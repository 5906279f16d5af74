package queuecmd

import (
	"fmt"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
)

func TestApply_hasAKeyForEachFlag(t *testing.T) {
	check := func(c *cobra.Command, file string) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			_, err := queuefile.Parse(fmt.Sprintf(file, f.Name))
			if f.Name != "owner" && !f.Hidden {
				// Only a key that exists gets as far as its value.
				assert.ErrorContains(t, err, "line 1: "+f.Name+" must be", "--%s has no key in the file", f.Name)
			}
		})
	}
	check(newQueueCreateCommand(&cli.App{}), "queues: {q: {%s: [[]]}}")
	check(newLimitSetCommand(&cli.App{}), "limits: {l: {%s: [[]]}}")
	put, _, err := taskcmd.NewScheduleCommand(&cli.App{}).Find([]string{"put"})
	require.NoError(t, err)
	check(put, "queues: {q: {schedules: {s: {<<: {unique: u}, %s: [[]]}}}}")
}

func TestApply_doesNotCallAChangeFailedThatMayHaveBeenMade(t *testing.T) {
	assert.Equal(t, stateFailed, stateAfter(status.Error(codes.PermissionDenied, "")))
	assert.Equal(t, stateUnknown, stateAfter(status.Error(codes.Unavailable, "")))
	assert.Equal(t, stateUnknown, stateAfter(status.Error(codes.DeadlineExceeded, "")))
}
