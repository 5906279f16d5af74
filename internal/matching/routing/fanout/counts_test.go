package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

func TestCounts_a_client_goes_by_the_newest_that_it_heard_of(t *testing.T) {
	e := &queueEntry{}
	c := func(read int32, version, backlogs int64) *v1.PartitionCounts {
		return &v1.PartitionCounts{Read: read, Write: read, Version: version, BacklogCap: 100, Backlog: make([]byte, read), BacklogVersion: backlogs}
	}
	e.learn(c(4, 10, 10))
	require.EqualValues(t, 4, e.known.Load().counts.GetRead())
	e.learn(c(8, 9, 100))
	require.EqualValues(t, 4, e.known.Load().counts.GetRead(), "an older version")
	e.learn(c(4, 10, 12))
	require.EqualValues(t, 12, e.known.Load().header.GetBacklogVersion())
	e.learn(c(4, 10, 11))
	require.EqualValues(t, 12, e.known.Load().header.GetBacklogVersion(), "older backlogs")
	e.learn(c(8, 11, 11))
	require.EqualValues(t, 8, e.known.Load().counts.GetRead())
	require.Nil(t, e.known.Load().header.GetBacklog(), "a request leaves the backlogs out")
	for _, lie := range []*v1.PartitionCounts{
		nil, {}, {Read: -1, Write: 1, Version: 99}, {Read: 2, Write: 3, Version: 99}, {Read: routing.MaxPartitions + 1, Write: 1, Version: 99}, {Read: 1 << 30, Write: 1 << 30, Version: 99},
	} {
		e.learn(lie)
		require.EqualValues(t, 8, e.known.Load().counts.GetRead(), "%v", lie)
	}
	short := c(8, 12, 12)
	short.Backlog = short.Backlog[:5]
	e.learn(short)
	k := e.known.Load()
	require.False(t, k.byBacklog || k.placement.Outline().Reach > 0, "some backlogs are not known")
}

func TestWeighted_adds_go_to_partitions_with_room(t *testing.T) {
	k := knownCounts(&v1.PartitionCounts{Read: 4, Write: 3, Version: 1, BacklogCap: 320, Backlog: []byte{10, 0, 255, 0}})
	var got [4]int
	for i := range 3000 {
		var id routing.TaskID
		id[0], id[1], id[15] = byte(i>>8), byte(i), 7
		got[k.writeTo(id)]++
	}
	require.Zero(t, got[0], "it is full")
	require.Equal(t, 3000, got[1], "the only one with room that takes tasks")
	full := knownCounts(&v1.PartitionCounts{Read: 2, Write: 2, Version: 1, BacklogCap: 32, Backlog: []byte{10, 10}})
	require.Zero(t, full.placement.Outline().Reach, "all are alike when all are full")
}
