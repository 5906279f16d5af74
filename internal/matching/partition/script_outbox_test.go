package partition_test

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func (s *script) move(r *partitiontest.Runner, name string) {
	move := &partition.Move{Queue: "other", Specs: [][]byte{nil}}
	r.Find(func(v rows.View, look uint64) partition.AnyRequest {
		f, _, err := rows.FindTask(v, r.UID, s.ids[name])
		require.NoError(s.t, err)
		move.Look, move.Tasks = look, []rows.StoredTask{f.StoredTask}
		return move
	}, func() { s.say("the move ends: %v", move.Err) })
}

func (s *script) pending(r *partitiontest.Runner) {
	d, err := rows.ReadPendingWork(s.Store, r.UID)
	require.NoError(s.t, err)
	if d.Alarm == 0 {
		s.say("none")
	} else {
		s.say("in %v", time.Duration(max(d.Alarm-r.Wall(), 0)))
	}
	for _, l := range d.Streams {
		messages, err := rows.Messages(s.Store, r.UID, l.OutboxStream, 0, 100, 1<<20)
		require.NoError(s.t, err)
		s.say("%d in the outbox for queue %s", len(messages), l.Queue)
	}
}
