package rows

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

func TestSpaces_theStoreCanTellAPartitionsRowsFromAUsers(t *testing.T) {
	for _, space := range PartitionSpaces {
		assert.Equal(t, space >= keyspace.FirstUser, space.Shared(), space)
	}
	const uid = 0x0102030405060708
	for _, row := range [][]byte{LostMeta(uid), (&Meta{UID: uid, Bytes: 1}).Append(nil), (&Meta{UID: uid, Tagged: true}).Append(nil)} {
		prefix, _ := keyspace.PartitionUID(row)
		assert.Equal(t, appendSeqKey(nil, uid, 1)[:keyspace.UIDLen], prefix)
	}
}
