package frontend

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

const somePollID = "0123456789abcdef"

func TestPollIDs_thatCannotWorkAreRefused(t *testing.T) {
	f := &Frontend{}
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"a counter":        {f.checkPollRef(&v1.PollTasksRequest{PollId: "17"}), reason.InvalidRequest},
		"only a promise":   {f.checkPollRef(&v1.PollTasksRequest{AbandonSeconds: 30}), reason.InvalidRequest},
		"a long promise":   {f.checkPollRef(&v1.PollTasksRequest{PollId: somePollID, AbandonSeconds: 3601}), reason.InvalidDuration},
		"no polls":         {checkPollIDs(nil), reason.InvalidRequest},
		"a long ID":        {checkPollIDs([]string{somePollID, strings.Repeat("x", 65)}), reason.InvalidRequest},
		"too many polls":   {checkPollIDs(slices.Repeat([]string{somePollID}, 1001)), reason.BatchTooLarge},
		"the most allowed": {checkPollIDs(slices.Repeat([]string{somePollID}, 1000)), ""},
	} {
		require.Equal(t, c.want, reason.Of(c.err), name)
	}
}

func TestPollID_isIgnoredUntilTheUpgradeIsFinished(t *testing.T) {
	f := &Frontend{level: &feature.Gate{}}
	req := &v1.PollTasksRequest{PollId: somePollID, AbandonSeconds: 30}
	require.NoError(t, f.checkPollRef(req))
	require.Empty(t, req.PollId)
}
