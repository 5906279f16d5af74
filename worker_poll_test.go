package switchyard

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
)

func TestWorker_pollsAgainWhenItsKeyLapsesDuringAPoll(t *testing.T) {
	require.False(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"}, "")))
	require.True(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "")))
}
