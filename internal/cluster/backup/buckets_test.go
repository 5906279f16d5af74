package backup

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

func rowWithPrefix(space shard.Space, prefix uint64) record.Record {
	return newRecord(1, space, 0, binary.BigEndian.AppendUint64(nil, prefix), nil)
}

func TestSharedRows_reportsOnlyTheFirstRowOfAUser(t *testing.T) {
	var s sharedRows
	assert.False(t, s.firstOfUser(newRecord(1, rows.SpaceMeta, 0, []byte("n:q:task"), rows.LostMeta(7))))
	assert.False(t, s.firstOfUser(rowWithPrefix(rows.SpaceResults, 7)))
	assert.True(t, s.firstOfUser(rowWithPrefix(rows.SpaceResults, 8)))
	assert.False(t, s.firstOfUser(rowWithPrefix(rows.SpaceResults, 9)))
}

func TestSalvage_dropsTheResultsOfALostPartitionAndKeepsAUsersRows(t *testing.T) {
	s := NewSalvage(1, nil)
	clock := rowWithPrefix(rows.SpaceClock, 7)
	short := newRecord(1, rows.SpaceKept, 0, []byte("k"), nil)
	long := rowWithPrefix(rows.SpaceResults, 8)
	s.Gap(nil, clock.Key)
	var all []byte
	for _, r := range []record.Record{clock, short, rowWithPrefix(rows.SpaceResults, 7), long} {
		s.Add(r)
		all = r.Append(all)
	}
	_, err := s.Plan(nil, time.Time{})
	require.NoError(t, err)
	mended, err := s.Mend(all)
	require.NoError(t, err)
	assert.Equal(t, long.Append(short.Append(nil)), mended)
}
