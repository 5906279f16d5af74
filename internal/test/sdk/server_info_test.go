package sdk_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/server"
)

func TestServerInfo_saysWhatTheServerCanDo(t *testing.T) {
	client := connect(t, func(c *server.Config) { c.Limits.BatchItems = 77 })
	info, err := client.ServerInfo(within(t), "schedules")
	require.NoError(t, err)
	assert.Equal(t, info.NewestLevel, info.Level)
	assert.True(t, info.Has("keys"))
	assert.False(t, info.Has("teleportation"))
	assert.EqualValues(t, 77, info.Limits.GetBatchItems())

	_, err = client.ServerInfo(within(t), "schedules", "teleportation")
	assert.ErrorIs(t, err, switchyard.ErrUnknownFeature)
}
