package pebblerows

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func rowKey(space byte, n int) []byte {
	return binary.BigEndian.AppendUint64([]byte{0, 0, 0, 7, space}, uint64(n))
}

func TestOpen_leavesALargeSpaceAloneWhileItsNeighboursChange(t *testing.T) {
	o := Options(8<<20, 16<<20)
	o.FS = vfs.NewMem()
	o.Logger = NoLog{}
	db, err := Open("rows", o)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, 8<<10)
	for n := range 2 * largeBucket / len(value) {
		_, _ = random.Read(value)
		require.NoError(t, db.Set(rowKey(2, n), value, pebble.NoSync))
	}
	compact := func(from, to byte) {
		require.NoError(t, db.Flush())
		require.NoError(t, db.Compact(t.Context(), rowKey(from, 0), rowKey(to, 1<<30), false))
	}
	ownTables := func() (numbers []pebble.TableNum) {
		levels, err := db.SSTables(pebble.WithKeyRangeFilter(rowKey(2, 0), rowKey(2, 1<<30)))
		require.NoError(t, err)
		for _, table := range slices.Concat(levels...) {
			numbers = append(numbers, table.FileNum)
		}
		return numbers
	}
	compact(2, 2)
	before := ownTables()
	for n := range 5 {
		require.NoError(t, db.Set(rowKey(1, n), value, pebble.NoSync))
		require.NoError(t, db.Set(rowKey(3, n), value, pebble.NoSync))
		compact(1, 1)
		compact(3, 3)
	}
	require.Equal(t, before, ownTables())
}

func TestLargeBuckets_areTheLargestUnlessTablesAreTooMany(t *testing.T) {
	table := func(from, to byte, size uint64) (info pebble.SSTableInfo) {
		info.Smallest.UserKey = []byte{0, 0, 0, from, 1}
		info.Largest.UserKey = []byte{0, 0, 0, to, 9}
		info.Size = size
		return info
	}
	large := func(tables ...pebble.SSTableInfo) []uint64 { return largeBuckets([][]pebble.SSTableInfo{nil, tables}) }
	require.Empty(t, largeBuckets([][]pebble.SSTableInfo{{table(1, 1, largeBucket)}}), "level 0 does not count")
	require.Empty(t, large(table(1, 1, largeBucket-1), table(2, 3, 10*largeBucket)))
	require.Equal(t, []uint64{1, 5}, large(table(5, 5, 2*largeBucket), table(1, 1, largeBucket/2), table(1, 1, largeBucket/2)))

	var many []pebble.SSTableInfo
	for bucket := range byte(maxLargeBuckets + 10) {
		many = append(many, table(bucket, bucket, largeBucket+uint64(bucket)))
	}
	require.Len(t, large(many...), maxLargeBuckets)
	require.EqualValues(t, 10, large(many...)[0])

	tiny := slices.Repeat([]pebble.SSTableInfo{table(1, 1, 100)}, spareTables+10)
	require.Empty(t, large(append(tiny, table(2, 2, largeBucket))...))
}

func TestTableEnd_isTheNextSpaceInALargeBucketAndOtherwiseTheNextLargeBucket(t *testing.T) {
	for _, tt := range []struct{ start, end []byte }{
		{[]byte{0}, []byte{0, 0, 0, 3, 0}},
		{[]byte{0, 0, 0, 3}, []byte{0, 0, 0, 3, 1}},
		{[]byte{0, 0, 0, 3, 8, 'k'}, []byte{0, 0, 0, 3, 9}},
		{[]byte{0, 0, 0, 3, 255, 'k'}, []byte{0, 0, 0, 4, 0}},
		{[]byte{0, 0, 0, 4, 1}, []byte{0, 0, 0, 7, 0}},
		{[]byte{0, 0, 0, 8, 1}, nil},
	} {
		require.Equal(t, tt.end, tableEnd([]uint64{3, 7}, tt.start), "from %v", tt.start)
	}
}
