package frontend_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestExtendLeases_defersATimeoutOnlyOnceAllNodesCan(t *testing.T) {
	extend := func(level feature.Level, d time.Duration) (*recorder, *v1.ItemError) {
		b := &recorder{}
		extensions := []*v1.ExtendLeasesRequest_Extension{{LeaseToken: []byte("t"), DeferTimeout: durationpb.New(d)}}
		resp, err := frontendAt(t, b, level).ExtendLeases(t.Context(), &v1.ExtendLeasesRequest{Queue: "q", Extensions: extensions})
		require.NoError(t, err)
		return b, resp.Results[0].Error
	}
	b, _ := extend(feature.Sixth, time.Minute)
	require.Equal(t, time.Minute, b.extends[0].Extensions[0].DeferTimeout.AsDuration())
	b, _ = extend(feature.Fifth, time.Minute)
	require.Nil(t, b.extends[0].Extensions[0].DeferTimeout)
	_, refusal := extend(feature.Sixth, -time.Minute)
	require.NotNil(t, refusal)
}
