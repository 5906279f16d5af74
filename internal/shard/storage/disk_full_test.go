package storage

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestFullDisk_acceptsOnlyWritesThatAddNoData(t *testing.T) {
	const space = 200
	reg := NewRegistry()
	reg.Register("put", func(tx *Tx, args []byte) ([]byte, error) { return nil, tx.Put(space, 0, args[:1], args) })
	reg.Register("delete", func(tx *Tx, args []byte) ([]byte, error) { return nil, tx.Delete(space, args) })
	reg.Register("reset", func(tx *Tx, args []byte) ([]byte, error) {
		if err := tx.DeleteRange(space, nil, nil); err != nil {
			return nil, err
		}
		return nil, tx.Put(space, 0, args[:1], args)
	})
	reg.RegisterSet("put all", func(txs []*Tx, args []byte) ([]byte, error) { return nil, txs[0].Put(space, 0, args, args) })
	ctx := testContext(t)
	s := mustOpen(t, t.TempDir(), reg)
	require.NoError(t, s.Bootstrap(ctx))
	write := func(fn, args string) error {
		_, err := s.Write(ctx, 1, fn, []byte(args))
		return err
	}
	require.NoError(t, write("put", "a123"))
	require.NoError(t, write("put", "b123"))
	s.SetMinFreeBytes(1 << 50)
	await.True(t, "the disk to be full", s.NoRoom)

	require.ErrorIs(t, write("put", "c"), shard.DiskFull)
	require.ErrorIs(t, write("put", "a1234"), shard.DiskFull)
	require.ErrorIs(t, write(KVPut, string(KVPutArgs(0, []byte("k"), nil))), shard.DiskFull)
	all := &Map{Function: "put all", Args: []byte("d"), Count: testBuckets, Together: true}
	require.ErrorIs(t, s.WriteSet(ctx, all, func(_ shard.BucketID, _ []byte, err error) error { return err }), shard.DiskFull)
	require.NoError(t, write("put", "a321"))
	require.NoError(t, write("delete", "b"))
	require.NoError(t, write("reset", "z"))

	_, err := s.Receive(ctx, &v1.TransferRequest{
		Kind: v1.TransferKind_TRANSFER_KIND_PREPARE, From: "b", To: "a", BucketCount: testBuckets,
		Items: []*v1.TransferRequest_Item{{Bucket: 1, Transfer: 1}},
	})
	require.ErrorIs(t, err, shard.DiskFull)
}
