package server

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestKeys_onlyOneAnonymousCallerGetsAKey(t *testing.T) {
	s, stop := startReal(t, func(c *Config) { c.Memory, c.Admin.Shared = true, true })
	defer func() { require.NoError(t, stop()) }()
	client := v1.NewAccessServiceClient(connect(t, s))
	req := &v1.CreateKeyRequest{Name: "first", Grants: []*v1.Grant{{Rights: []v1.Right{v1.Right_RIGHT_ADMIN}}}}
	var created atomic.Int32
	var calls sync.WaitGroup
	for range 16 {
		calls.Go(func() {
			if _, err := client.CreateKey(t.Context(), req); err == nil {
				created.Add(1)
			}
		})
		calls.Go(func() { _, _ = client.RevokeKey(t.Context(), &v1.RevokeKeyRequest{All: true}) })
	}
	calls.Wait()
	require.EqualValues(t, 1, created.Load())
	// This is what a node does that has not heard of the key yet.
	_, err := s.core.Keys().CreateFirstKey(t.Context(), req)
	require.Equal(t, reason.Unauthenticated, reason.Of(err))
}
