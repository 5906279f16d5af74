package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

func TestReport_countsEveryBucketThatTheSetOwns(t *testing.T) {
	for state, want := range map[shard.State]int{
		shard.Active: 1, shard.Pinned: 1, shard.ReadOnly: 1, shard.Sending: 1,
		shard.Absent: 0, shard.Receiving: 0, shard.Sent: 0, shard.Garbage: 0,
	} {
		assert.Equal(t, want, reportOf(&v1.StorageInfoResponse{Buckets: map[uint32]uint32{uint32(state): 1}}).buckets, state)
	}
}
