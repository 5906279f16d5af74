package explain

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

func TestFullDisk_isTheCauseOnlyIfWorkersWaitInVain(t *testing.T) {
	for want, s := range map[finding.Cause]lag.State{
		finding.DiskFull:  {Workers: 1, Free: 4},
		finding.Paused:    {Workers: 1, Free: 4, Paused: true},
		finding.NoWorkers: {},
	} {
		s.Ready = 1000
		s.Age = time.Hour
		s.RateLimit = lag.NoLimit
		s.Concurrency = lag.NoLimit
		e := lag.Explain(s, nil, lag.Options{})
		reportFullDisk(&s, &e)
		require.Equal(t, want, e.Findings[0].Cause)
		require.True(t, finding.Has(e.Findings, finding.DiskFull))
	}
}
