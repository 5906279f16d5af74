package explain

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
)

func TestRedrive_isAdvisedFromAFailedStepThatAPlainOneWouldSkip(t *testing.T) {
	plain := forecast.Remedy{Remedy: finding.Remedy{Action: finding.Redrive, Queue: "q", Task: "t"}}
	from := forecast.Remedy{Remedy: finding.Remedy{Action: finding.RedriveFromStep, Queue: "q", Task: "t", Step: "ship"}}
	only := forecast.Remedy{Remedy: finding.Remedy{Action: finding.RetryStep, Queue: "q", Task: "t", Step: "ship"}}
	for cause, c := range map[finding.Cause]struct {
		run  *v1.Run
		want []forecast.Remedy
	}{
		finding.FailureStands: {&v1.Run{StandingFailure: new("ship")}, []forecast.Remedy{from, only}},
		finding.FailureCaught: {&v1.Run{CaughtFailure: new("ship")}, []forecast.Remedy{plain, from}},
	} {
		r := forecast.Reason{Remedies: []forecast.Remedy{plain}}
		heedJournal(&v1.Task{Queue: "q", Id: "t", Run: c.run}, &r, &r.Remedies[0])
		require.Equal(t, []finding.Finding{{Cause: cause, Name: "ship"}}, r.Findings)
		require.Equal(t, c.want, r.Remedies)
	}
}
