package doctorcmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
)

func TestStrict_failsOnlyOnWarningsOfReleasedChecks(t *testing.T) {
	for check, passes := range map[string]bool{"disk": false, "elections": true, "load": true} {
		report := reportView{Findings: []doctor.Finding{{Level: doctor.Warning, Check: check}}}
		require.True(t, report.passes(false), check)
		require.Equal(t, passes, report.passes(true), check)
	}
}
