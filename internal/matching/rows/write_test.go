package rows

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// journal is a Writer without rows that lists what it is told.
type journal struct {
	Writer
	text string
}

func (j *journal) Get(keyspace.Space, []byte) ([]byte, bool, error) { return nil, false, nil }

func (j *journal) Put(space keyspace.Space, key, _ []byte) error { return j.note("+", space, key) }

func (j *journal) Delete(space keyspace.Space, key []byte) error { return j.note("-", space, key) }

func (j *journal) note(what string, space keyspace.Space, key []byte) error {
	j.text += fmt.Sprint(what, map[keyspace.Space]string{SpaceBacklog: "b", SpaceDeferred: "d"}[space], LastSeq(key), " ")
	return nil
}

func TestApply_groupsRowsBySpace_andKeepsTheirOrderInEach(t *testing.T) {
	var b Batch
	fresh := Location{Priority: 1, Pass: 1}
	b.PutBody(fresh, 1, 2, nil)
	b.DeleteBody(deferred, 1, 2, 0)
	b.PutBody(fresh, 1, 1, nil)
	b.ParkBody(fresh, 1, 2)
	b.DeleteBody(deferred, 1, 2, 0)
	b.PutBody(fresh, 1, 2, nil)
	var j journal
	require.NoError(t, (&Write{Ops: b.Args}).Apply(&j))
	require.Equal(t, "+b2 +b1 -b2 +b2 -d2 +d2 -d2 ", j.text)
}
