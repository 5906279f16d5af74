package peers

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestSampleLoad_asksNoNodeThatMayLackTheCall(t *testing.T) {
	var level feature.Gate
	level.Raise(feature.Fourth)
	p := newPeers(t, Options{Level: &level}, node("1"))
	p.Attach(&counter{}) // Like an earlier release, it does not implement the call.
	_, err := p.SampleLoad(t.Context())
	require.NoError(t, err)

	level.Raise(feature.Fifth)
	_, err = p.SampleLoad(t.Context())
	require.Equal(t, codes.Unimplemented, status.Code(err))
}
