package storage

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// offer sends replica set b the first chunk of a bucket, with large rows.
func offer(t *testing.T, c *cluster, b shard.BucketID, keys ...string) *v1.TransferResponse_Reply {
	chunk := newChunk(new(shard.Progress), true, 0)
	for _, key := range keys {
		chunk.there([]byte(key), make([]byte, minTableBytes))
	}
	var resp *v1.TransferResponse
	for _, kind := range []v1.TransferKind{v1.TransferKind_TRANSFER_KIND_PREPARE, v1.TransferKind_TRANSFER_KIND_CHUNK} {
		req := c.set("a").message(kind, "b")
		req.Items = []*v1.TransferRequest_Item{{Bucket: uint32(b), Transfer: 1, Rows: chunk.b}}
		var err error
		resp, err = c.set("b").Receive(testContext(t), req)
		require.NoError(t, err)
	}
	return resp.GetReplies()[0]
}

func TestReceive_takesATableOnceAndOnlyInOrder(t *testing.T) {
	c := newCluster(t, 4, false, "a", "b")
	for _, keys := range [][]string{{"y", "x"}, {"x", "x"}} {
		require.ErrorIs(t, DecodeError(offer(t, c, 2, keys...).GetError()), shard.BucketReceiveData)
	}
	offer(t, c, 2, "x", "y")
	taken := reply(offer(t, c, 2, "z")).Taken
	_, sum := c.rowsOf("b", 2)
	require.Equal(t, shard.Progress{Chunks: 1, Rows: 2, Sum: sum}, taken)
}

func TestLook_leavesOutReceivingBuckets(t *testing.T) {
	c := newCluster(t, 4, false, "a", "b")
	c.fill(1, 1, 1)
	c.fill(3, 1, 1)
	c.mustSend("a", "b", 1, 3)
	offer(t, c, 2, "x")
	offer(t, c, 4, "x")
	for from, want := range map[string][]uint32{"": {0, 1, 3}, "\x00\x00\x00\x02a": {3}} {
		at := newLook([]byte(from), 0)
		_, err := c.set("b").system(testContext(t), fnNothing, at.encode())
		require.NoError(t, err)
		sums, err := c.set("b").SumRows(testContext(t), at.id)
		require.NoError(t, err)
		var got []uint32
		for _, part := range sums.GetParts() {
			got = append(got, part.GetBucket())
		}
		require.Equal(t, want, got)
	}
}
