package taskcmd

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func TestSchedules_showThatTheirOwnerHasLeftThemOut(t *testing.T) {
	var out strings.Builder
	a, s := &cli.App{Stdout: &out}, &switchyard.ScheduleInfo{Owner: "shop", OmittedAt: time.Unix(1, 0)}
	require.NoError(t, printSchedule(a, s))
	require.NoError(t, printSchedules(a, func(yield func(*switchyard.ScheduleInfo, error) bool) { yield(s, nil) }))
	require.Regexp(t, `(?s)Owner +shop\nOmitted since .*OWNER\n.* shop \(no longer declared\)\n$`, out.String())
}
