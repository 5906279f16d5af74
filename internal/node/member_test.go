package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/test/grpctest"
)

func TestAbsence_isNotedAfterMoreThanAnElection(t *testing.T) {
	var a absence
	at := time.Unix(1000, 0)
	for _, step := range []struct {
		after       time.Duration
		is, missing bool
	}{
		{0, true, true}, // never there
		{0, false, false}, {1, true, false}, {electionTime - 1, true, false}, {1, true, true}, {0, false, false},
		{time.Hour, true, false}, {electionTime - 1, true, false}, {1, true, true},
	} {
		at = at.Add(step.after)
		if got := a.missing(at, step.is); got != step.missing {
			t.Errorf("%+v: %v", step, got)
		}
	}
}

func TestTransport_needsACertificateWithTheRolesOfTheNode(t *testing.T) {
	files := grpctest.NewCertificates(t)
	_, err := newTransport(certs.Files(files), []string{"other"}, nil, nil)
	require.ErrorContains(t, err, "does not have the other role")
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
